// Calls about clocks that the guests' time namespace doesn't keep: bare system calls that read one (our vDSO reads it
// without a call), and waits until a moment of one. Such a wait is held before it begins, and the node's kernel gets it
// with the same moment of a clock that it has: for CLOCK_REALTIME of CLOCK_MONOTONIC, for CPU time of its own part.
#include "remote/forwarding/time/timekeeper.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <sys/time.h>

#include "loader/image/thread_state.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/base/time_units.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"

namespace omx {
namespace {

// 0 or an errno, as the kernel answers.
template <class T> int64_t write_to(GuestMemory& memory, uint64_t at, const T& value) {
    return write_object(memory, at, value) ? 0 : -EFAULT;
}

// Where a wait has its moment, and of which clock.
struct Wait {
    unsigned long long user_regs_struct::*until;
    clockid_t clock;
};

// Rewritten, so that only the moment is left to be. nullopt: it names none, or is none that there is.
std::optional<Wait> rewrite(user_regs_struct& r) {
    switch (r.orig_rax) {
        case SYS_futex:
            switch (r.rsi & static_cast<unsigned>(FUTEX_CMD_MASK)) {
                case FUTEX_WAIT_BITSET: case FUTEX_WAIT_REQUEUE_PI: case abi::kFutexLockPi2: break;
                case FUTEX_LOCK_PI:                                         // the same, by the clock that a flag says
                    if (r.rsi & FUTEX_CLOCK_REALTIME) return std::nullopt;
                    r.rsi = (r.rsi & FUTEX_PRIVATE_FLAG) | abi::kFutexLockPi2;
                    break;
                default: return std::nullopt;
            }
            r.rsi &= ~uint64_t{FUTEX_CLOCK_REALTIME};
            return Wait{&user_regs_struct::r10, CLOCK_REALTIME};
        case SYS_futex_waitv: r.r8 = CLOCK_MONOTONIC; return Wait{&user_regs_struct::r10, CLOCK_REALTIME};
        case abi::kFutexWait: r.r9 = CLOCK_MONOTONIC; return Wait{&user_regs_struct::r8, CLOCK_REALTIME};
        case SYS_clock_nanosleep: return Wait{&user_regs_struct::rdx, static_cast<clockid_t>(r.rdi)};
        default: return std::nullopt;
    }
}

}  // namespace

// Held before its wait. What makes no sense goes on as it is: the kernel says so.
bool Timekeeper::begin_timed_call(Thread& t) {
    auto& p = *t.process;
    auto regs = t.at_stop;
    auto wait = rewrite(regs);
    timespec until;
    p.memory.through(t.tid);
    uint64_t at = wait ? regs.*wait->until : 0;
    bool has_moment = at && p.clocks && read_object(p.memory, at, until);
    auto moment = has_moment ? for_this_kernel(t, wait->clock, until) : std::nullopt;
    if (!moment) {
        p.frozen ? injector_.rerun_held_call(t) : injector_.resume(t);
        return true;
    }
    auto lent = clocks_.lend(*moment);
    if (!lent) return false;
    regs.*wait->until = p.clocks + lent->offset();
    if (!tracee::set_registers(t.tid, regs)) return true;
    t.lent_moment = std::move(lent);
    injector_.resume(t, {PTRACE_SYSCALL, 0});                          // to its end
    return true;
}

// Who was asked home as such a wait was held makes it there. For the program it waits already, and an alarm that rings while
// memory travels is to end it.
void note_held_wait(GuestThread& t) {
    auto& r = t.at_stop;
    auto what = r.rsi & static_cast<unsigned>(FUTEX_CMD_MASK);
    bool ended_by_signals = r.orig_rax == SYS_clock_nanosleep || r.orig_rax == SYS_futex_waitv ||
                            r.orig_rax == abi::kFutexWait || (r.orig_rax == SYS_futex && what == FUTEX_WAIT_BITSET);
    if (ended_by_signals) t.made_again = {r.rip - 2, r.orig_rax, abi::kErestartNoHand};
}

// If it is to be restarted it begins anew, with what its moment is by then.
void Timekeeper::timed_call_over(Thread& t) {
    user_regs_struct regs;
    t.lent_moment.reset();
    if (tracee::registers(t.tid, regs)) {
        tracee::restore_arguments(regs, t.at_stop);
        if (hooks_.sleep_broken_off(t, regs)) return;
        tracee::set_registers(t.tid, regs);
    }
    injector_.resume(t);
}

// Of CPU time home has used its part, and making the guest has cost some that is not its own.
std::optional<timespec> Timekeeper::for_this_kernel(Thread& t, clockid_t id, const timespec& moment) {
    auto clock = guests_.clock_meant_by(t, id);
    if (!clock) return clocks_.in_monotonic(id, moment);
    auto owner = guests_.process(clock->pid);
    if (!owner || !is_valid_time(moment)) return std::nullopt;
    auto whose = clock->tid.value ? guests_.thread(clock->tid) : nullptr;
    auto elsewhere = static_cast<int64_t>(whose ? whose->home_cpu_ns : clock->tid.value ? 0 : owner->cpu.home_ns);
    auto ours = static_cast<int64_t>(restoring_ns(*clock)) - elsewhere;
    auto m = omx_sum({moment.tv_sec, moment.tv_nsec}, moment_of(ours));
    if (m.seconds < 0) m = {};
    return timespec{m.seconds, m.nanoseconds};
}

// Home says what is left of a timer by its clock, of which the guest's is ahead by as much as the link leaves open. Of one that was
// set to a moment of the guest's clock more would seem to be left than there was.
void Timekeeper::correct_time_left(Thread& t, const CallArgs& args) {
    if (!t.process->timers_until.contains(static_cast<int32_t>(args[0]))) return;
    itimerspec told{};
    if (!read_object(t.process->memory, args[1], told)) return;
    int64_t left = in_ns(told.it_value);
    if (left == 0) return;                                   // it isn't running
    told.it_value = as_timespec(static_cast<uint64_t>(std::max<int64_t>(left - clocks_.max_lead(), 1)));
    write_object(t.process->memory, args[1], told);
}

// What a call that only reads a clock answers; nullopt: another call, or another clock.
std::optional<int64_t> Timekeeper::told_time(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& memory = t.process->memory;
    memory.through(t.tid);
    switch (nr) {
        case SYS_clock_gettime: {
            auto now = clocks_.read(static_cast<clockid_t>(args[0]));
            return now ? std::optional(write_to(memory, args[1], *now)) : std::nullopt;
        }
        case SYS_time: {
            auto now = clocks_.read(CLOCK_REALTIME_COARSE)->tv_sec;
            if (args[0] && write_to(memory, args[0], now) < 0) return -EFAULT;
            return now;
        }
        case SYS_gettimeofday: {
            timeval unused;
            struct timezone zone{};
            auto now = *clocks_.read(CLOCK_REALTIME);
            gettimeofday(&unused, &zone);
            if (args[0] && write_to(memory, args[0], timeval{now.tv_sec, now.tv_nsec / 1000}) < 0) return -EFAULT;
            return args[1] ? write_to(memory, args[1], zone) : 0;
        }
        default: return std::nullopt;
    }
}

void Timekeeper::join(GuestRegistry& registry) {
    registry.add({
        .resume = [this](Process&, Resumption) { look_at_cpu_timers(); },
        .forget = [](Process& p, ProgramEnd) {
            std::erase_if(p.cpu_timers, [](auto& timer) { return timer.first >= 0; });    // setitimer's outlast an exec
            p.overruns.clear(), p.timers_until.clear();
        }});
}

// The kernel has seen a sleep until a moment, and so has kept nothing from which it could go on.
bool Timekeeper::resumes_sleep(Thread& t) {
    user_regs_struct regs;
    if (!t.sleep || !t.sleep->from_home || t.sleep->is_futex || !tracee::registers(t.tid, regs)) return false;
    if (static_cast<int64_t>(regs.rax) != -abi::kErestartBlock || call_arguments(regs) != t.sleep->args) return false;
    regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    return tracee::set_registers(t.tid, regs) && hooks_.sleep_broken_off(t, regs);
}

}  // namespace omx
