// Signals that a thread's own instruction raises.
#pragma once
#include <csignal>

namespace omx {

inline bool is_fault_or_breakpoint(const siginfo_t& info) {
    int signal = info.si_signo;
    if (signal == SIGTRAP) return info.si_code == SI_KERNEL;
    return info.si_code > 0 && (signal == SIGSEGV || signal == SIGBUS || signal == SIGFPE || signal == SIGILL);
}

}  // namespace omx
