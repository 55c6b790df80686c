// The CPU time of the calling thread.
#pragma once
#include <cstdint>
#include <ctime>

namespace omx {

inline uint64_t thread_cpu_microseconds() {
    timespec used{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return static_cast<uint64_t>(used.tv_sec * 1'000'000 + used.tv_nsec / 1000);
}

}  // namespace omx
