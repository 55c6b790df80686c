#include "tests/holds/large_node.h"

#include <cstdlib>

#include "tests/holds/real_calls.h"

namespace omx {

void add_pretended_cpus(uint64_t& mask) {
    if (const char* count = std::getenv("OMXSUP_TEST_CPUS"))
        mask |= (uint64_t{1} << std::strtoul(count, nullptr, 10) % 64) - 1;
}

extern "C" int __wrap_clock_gettime(clockid_t clock, timespec* time) {
    const bool is_busy = clock == CLOCK_THREAD_CPUTIME_ID && std::getenv("OMXSUP_TEST_BUSY") != nullptr;
    return __real_clock_gettime(is_busy ? CLOCK_MONOTONIC : clock, time);
}

}  // namespace omx
