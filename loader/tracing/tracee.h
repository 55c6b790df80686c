// The ptrace requests of the supervisor and the worker, each naming what it does to which thread. A tracee may die between
// any two of them (SIGKILL): ESRCH is a normal outcome and returned as false; the exit arrives by waitpid.
#pragma once
#include "loader/os/call_registers.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include <optional>
#include <signal.h>
#include <sys/ptrace.h>

namespace omx::tracee {

// Options: report forks, clones, execs and exits; syscall stops marked by SIGTRAP|0x80.
Status seize(HomePid);
// A thread that a deputy has made untraced. False: it has ended, or is closed to us (PR_SET_DUMPABLE, another user).
bool seize_deputy(HomeTid);
// Whether it dies with the supervisor: a deputy must, for its memory is elsewhere; a process at home goes on (F15).
bool die_with_supervisor(HomeTid, bool);
bool resume(HomeTid, int signal = 0);
bool resume_to_syscall_stop(HomeTid, int signal = 0);
bool listen(HomeTid);          // stay in a group stop, yet report SIGCONT
bool interrupt(HomeTid);
bool registers(HomeTid, user_regs_struct&);
bool set_registers(HomeTid, const user_regs_struct&);
bool signal_info(HomeTid, siginfo_t&);
bool event_message(HomeTid, unsigned long&);
bool signal_mask(HomeTid, uint64_t&);
bool set_signal_mask(HomeTid, uint64_t);
bool detach(HomeTid);
bool is_ours(HomeTid);         // we trace it, by what /proc says
// It has closed itself to others of its user, as ssh-agent does: to its tracer, too, unless that is privileged.
bool is_closed(HomeTid);
// A call injected into this stopped thread would raise SIGSYS (PR_SET_SYSCALL_USER_DISPATCH). Linux tells since 6.4.
bool intercepts_own_calls(HomeTid);

// Waits for the next stop of one thread. False: it is gone. Used only where the stop is certain to come at once.
bool wait_stop(HomeTid, int& status);

// A system call instruction that is mapped in every process: the vDSO has one, at the same offset for all of a kernel.
std::optional<uint64_t> syscall_offset_in_vdso();
uint64_t syscall_instruction_at(uint64_t vdso);           // 0: there is none
std::optional<uint64_t> syscall_instruction_in(HomeTid);  // where that is

// The worker's options. A guest dies with the worker, and its filter stops it at some calls.
constexpr long kGuestOptions = PTRACE_O_EXITKILL | PTRACE_O_TRACESECCOMP | PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK |
                               PTRACE_O_TRACECLONE | PTRACE_O_TRACEEXEC | PTRACE_O_TRACESYSGOOD;

inline bool request(int what, HomeTid tid, long addr = 0, long data = 0) {
    return ptrace(static_cast<__ptrace_request>(what), tid.value, addr, data) == 0;
}
inline bool seize_guest(HomeTid tid) { return request(PTRACE_SEIZE, tid, 0, kGuestOptions); }
inline bool set_signal_info(HomeTid tid, const siginfo_t& i) {
    return ptrace(PTRACE_SETSIGINFO, tid.value, nullptr, const_cast<siginfo_t*>(&i)) == 0;
}
// Those of a call, after others were put in their place: libc keeps values in them.
inline void restore_arguments(user_regs_struct& regs, const user_regs_struct& from) {
    regs.orig_rax = from.orig_rax;
    set_call_arguments(regs, call_arguments(from));
}
// A step ends by a SIGTRAP: where that is blocked the kernel unblocks it and makes its action the default one.
constexpr uint64_t kAllButTrap = ~(uint64_t{1} << (SIGTRAP - 1));

// A stop's parts.
inline int event_of(int status) { return status >> 16; }
constexpr int kSyscallStop = SIGTRAP | 0x80;

}  // namespace omx::tracee
