// Lets a small and idle machine stand for a large and busy node.
// OMXSUP_TEST_CPUS is the number of CPUs, up to 63. With OMXSUP_TEST_BUSY, each thread seems to use a CPU all the time.
#pragma once
#include <cstdint>

namespace omx {

// For the first word of a mask from sched_getaffinity.
void add_pretended_cpus(uint64_t& mask);

}  // namespace omx
