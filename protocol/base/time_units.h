// Converts between the kernel's forms of time.
#pragma once
#include <sys/time.h>
#include <unistd.h>

#include <cstdint>
#include <ctime>

namespace omx {

// Of a timespec or a statx_timestamp.
constexpr int64_t in_ns(const auto& time) { return time.tv_sec * 1'000'000'000 + time.tv_nsec; }
constexpr uint64_t in_us(const timeval& time) { return static_cast<uint64_t>(time.tv_sec * 1'000'000 + time.tv_usec); }
constexpr timespec as_timespec(uint64_t ns) {
    return {static_cast<time_t>(ns / 1'000'000'000), static_cast<long>(ns % 1'000'000'000)};
}
constexpr timeval as_timeval(uint64_t us) {
    return {static_cast<time_t>(us / 1'000'000), static_cast<suseconds_t>(us % 1'000'000)};
}
// Whether the kernel would accept it from a program.
constexpr bool is_valid_time(const timespec& time) {
    return time.tv_sec >= 0 && time.tv_nsec >= 0 && time.tv_nsec < 1'000'000'000;
}

// The unit of times(2) and of /proc.
inline uint64_t us_per_tick() { return 1'000'000 / static_cast<uint64_t>(sysconf(_SC_CLK_TCK)); }
inline double ticks_in_seconds(auto ticks) {
    return static_cast<double>(ticks) / static_cast<double>(sysconf(_SC_CLK_TCK));
}

}  // namespace omx
