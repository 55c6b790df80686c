// Only the kernel may send a signal with SI_KERNEL. The signals of interval timers and CPU limits are therefore queued
// as those of a timer with a negative id, and their tracer corrects them before a handler runs.
#pragma once
#include <csignal>
#include <cstdint>

namespace omx {

constexpr int32_t interval_timer(int32_t which) { return -1 - which; }
constexpr int32_t limit_timer(int32_t signal) { return -64 - signal; }

constexpr bool stands_for_kernels(const siginfo_t& info) { return info.si_code == SI_TIMER && info.si_timerid < 0; }

inline void as_the_kernels(siginfo_t& info) {
    if (!stands_for_kernels(info)) return;
    const int signal = info.si_signo;
    info = {};
    info.si_signo = signal;
    info.si_code = SI_KERNEL;
}

// A node raises this when it believes that a guest has reached its soft limit. Only home knows the present limit.
inline siginfo_t soft_limit_signal(int used_s) {
    siginfo_t info{};
    info.si_signo = SIGXCPU;
    info.si_code = SI_TIMER;
    info.si_timerid = limit_timer(SIGXCPU);
    info.si_int = used_s;
    return info;
}

}  // namespace omx
