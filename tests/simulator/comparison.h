// Runs the same stream of jobs under each scheduler.
#pragma once
#include <cstddef>
#include <cstdint>

namespace omx::sim {

// Prints the workload and a table on stdout, and progress on stderr.
void print_comparison(size_t nodes, bool are_mixed, uint64_t seed);

}  // namespace omx::sim
