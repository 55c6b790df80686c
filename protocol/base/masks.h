// Masks of signals, as the kernel has them: a bit for each signal, from 1 on.
#pragma once
#include <csignal>
#include <cstdint>

namespace omx {

constexpr uint64_t bit(int signal) { return uint64_t{1} << (signal - 1); }
constexpr uint64_t kNeverBlocked = bit(SIGKILL) | bit(SIGSTOP);
constexpr int kFirstRealTime = 32;             // these queue; of the others at most one of a kind is pending

constexpr bool ignored_by_default(int s) { return s == SIGCHLD || s == SIGURG || s == SIGWINCH || s == SIGCONT; }

// Signals 32 and 33 are the C library's own. No program's mask has them, unless it is made by hand; glibc's last mask of
// a thread doesn't have the second.
constexpr int kChangesIds = 33;
constexpr bool is_a_librarys(uint64_t mask) { return (mask | bit(kChangesIds)) == ~kNeverBlocked; }

// Signals that a thread's own instruction raises.
inline bool is_fault_or_breakpoint(const siginfo_t& info) {
    int signal = info.si_signo;
    if (signal == SIGTRAP) return info.si_code == SI_KERNEL;
    return info.si_code > 0 && (signal == SIGSEGV || signal == SIGBUS || signal == SIGFPE || signal == SIGILL);
}

}  // namespace omx
