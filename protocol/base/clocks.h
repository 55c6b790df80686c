// Reads the kernel's clocks.
#pragma once
#include <chrono>
#include <ctime>

#include "protocol/base/time_units.h"

namespace omx {

// Zero if there is no such clock.
inline std::chrono::nanoseconds read_clock(clockid_t clock) {
    timespec time{};
    clock_gettime(clock, &time);
    return std::chrono::nanoseconds(in_ns(time));
}

inline std::chrono::nanoseconds thread_cpu_time() { return read_clock(CLOCK_THREAD_CPUTIME_ID); }
inline double as_seconds(std::chrono::duration<double> time) { return time.count(); }

// The time that the cluster's code works with.
inline double monotonic_seconds() { return as_seconds(read_clock(CLOCK_MONOTONIC)); }

}  // namespace omx
