// The kernel's clocks that std::chrono lacks.
#pragma once
#include <chrono>
#include <ctime>

namespace omx {

inline std::chrono::nanoseconds as_nanoseconds(const timespec& time) {
    return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

// Zero if there is no such clock.
inline std::chrono::nanoseconds read_clock(clockid_t clock) {
    timespec time{};
    clock_gettime(clock, &time);
    return as_nanoseconds(time);
}

inline std::chrono::nanoseconds thread_cpu_time() { return read_clock(CLOCK_THREAD_CPUTIME_ID); }
inline double as_seconds(std::chrono::duration<double> time) { return time.count(); }

}  // namespace omx
