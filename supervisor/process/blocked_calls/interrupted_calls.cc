#include "supervisor/process/blocked_calls/interrupted_calls.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>
#include <ctime>

#include "loader/tracing/resumed_call.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/table.h"
#include "protocol/base/kernel_abi.h"
#include "loader/tracing/tracee.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

using namespace std::chrono;

namespace {

// Of hundreds of threads nearly all wait where nobody will ask for how long, and to find that out takes four more files.
bool may_count_time(HomeTid tid) {
    auto call = blocked_call(tid);
    int nr = call.nr;
    if (nr == SYS_futex) return is_relative_futex_wait(SYS_futex, call.args);
    return nr != SYS_pause && nr != SYS_wait4 && nr != SYS_waitid && nr != SYS_rt_sigsuspend;
}

uint64_t less(uint64_t timeout_ms, const Waited& waited) {
    auto timeout = milliseconds(static_cast<int32_t>(timeout_ms));
    if (timeout.count() <= 0) return timeout_ms;
    auto left = ceil<milliseconds>(timeout - waited().value_or(nanoseconds(0)));
    return static_cast<uint64_t>(std::max<int64_t>(0, left.count()));
}

// The kernel has written what is left to where the program wants to know it, if it does.
void note_sleep(ThreadState& s, GuestMemory& memory, uint64_t given, uint64_t rest, const Waited& waited) {
    if (rest == given) return;                     // it sleeps on with just that
    auto length = read_time_out(memory, rest ? rest : given, kEndlessSleep);
    if (!length) return;
    auto left = *length;
    if (!rest) left -= waited().value_or(nanoseconds(0));
    s.sleep_ns = static_cast<uint64_t>(std::max<int64_t>(1, left.count()));
    s.sleep_rest = rest;
}

// Where a wait has its time-out, and what it says when that is over.
struct TimeOut {
    unsigned long long user_regs_struct::*where;
    bool in_memory;
    int64_t when_over;
};

// nullopt: the kernel makes the call again by itself, or it is no wait.
std::optional<TimeOut> time_out_of(uint64_t nr) {
    auto [kind, argument, error] = row_of(nr).time_out;
    if (kind == TimeOutArg::constant || (kind == TimeOutArg::milliseconds && nr != SYS_poll))
        return TimeOut{argument == 2 ? &user_regs_struct::rdx : &user_regs_struct::r10, kind == TimeOutArg::constant, -error};
    switch (nr) {
        case SYS_io_getevents: return TimeOut{&user_regs_struct::r8, true, 0};
        case SYS_io_uring_enter: return TimeOut{&user_regs_struct::r8, true, -ETIME};
        case SYS_semop: return TimeOut{nullptr, false, 0};
        default: return std::nullopt;
    }
}

// The address of a relative time-out, or 0.
uint64_t time_out_of_ring(const user_regs_struct& r, GuestMemory& memory) {
    constexpr uint64_t kHasArguments = 1 << 3, kAbsolute = 1 << 5, kRegistered = 1 << 6, kTimeOutOffset = 16;
    if ((r.r10 & (kHasArguments | kAbsolute | kRegistered)) != kHasArguments) return 0;
    return read_at<uint64_t>(memory, r.r8 + kTimeOutOffset).value_or(0);
}

// nullopt: for ever, or longer than anybody waits.
std::optional<nanoseconds> time_given(const TimeOut& limit, const user_regs_struct& r, GuestMemory& memory) {
    if (!limit.where) return std::nullopt;
    auto value = r.orig_rax == SYS_io_uring_enter ? time_out_of_ring(r, memory) : r.*limit.where;
    auto ms = static_cast<int32_t>(value);
    if (!limit.in_memory) return ms < 0 ? std::nullopt : std::optional<nanoseconds>(milliseconds(ms));
    return read_time_out(memory, value, kEndlessWait);
}

}  // namespace

std::optional<Asleep> asleep(HomeTid tid) { return may_count_time(tid) ? time_asleep(tid) : std::nullopt; }

std::optional<nanoseconds> left_of_sleep(const std::optional<SleepsHere>& sleep, user_regs_struct& r, steady_clock::time_point at) {
    if (!sleep || static_cast<int64_t>(r.orig_rax) < 0 || r.rsp != sleep->stack) return std::nullopt;
    // It may have been woken, and be in its next wait at the same place.
    bool in_call = static_cast<int64_t>(r.rax) == -abi::kErestartBlock && r.rip == sleep->code && r.orig_rax == SYS_restart_syscall;
    bool in_front = r.rax == SYS_restart_syscall && r.rip + 2 == sleep->code;
    auto left = sleep->until - at;
    if (sleep->nr == SYS_futex) left = std::max<nanoseconds>(left, nanoseconds(1));
    if ((!in_call && !in_front) || left.count() <= 0) return std::nullopt;
    r.orig_rax = sleep->nr;
    return left;
}

bool comes_back(const user_regs_struct& r) {
    return place_of(static_cast<uint32_t>(r.rax), call_arguments(r)).place == Place::forward;
}

uint16_t as_if_begun_anew(uint16_t interrupted) {
    bool as_it_is = interrupted == abi::kErestartSys || interrupted == abi::kErestartNoIntr;
    return as_it_is ? interrupted : uint16_t{abi::kErestartNoHand};
}

// A thread that the kernel has already set up for a restart still has the call's number in orig_rax.
bool is_behind_interrupted_call(const user_regs_struct& r) {
    auto code = -static_cast<int64_t>(r.rax);
    return static_cast<int64_t>(r.orig_rax) >= 0 && (code == EINTR || begins_again(code));
}

bool ends_with_eintr(uint64_t nr) { return time_out_of(nr) && nr != SYS_io_getevents && nr != SYS_io_uring_enter; }

bool stands_at_system_call(const user_regs_struct& r, GuestMemory& memory) {
    return read_at<uint16_t>(memory, r.rip) == abi::kSyscallCode;
}

void put_back_in_call(user_regs_struct& r, GuestMemory& memory) {
    bool resumes = r.rax == SYS_restart_syscall, same = r.rax == r.orig_rax;
    if (static_cast<int64_t>(r.orig_rax) < 0 || (!resumes && !same)) return;
    auto nr = static_cast<uint32_t>(r.orig_rax);
    auto args = call_arguments(r);
    if (!resumes && !may_block(nr, args)) return;
    if (!stands_at_system_call(r, memory)) return;
    bool waits = only_waits(nr, args, [](uint64_t) { return true; });
    auto how = resumes ? abi::kErestartBlock : waits ? abi::kErestartNoHand : abi::kErestartSys;
    r.rip += 2;
    r.rax = static_cast<uint64_t>(-int64_t{how});
}

bool may_enter_again(HomeTid tid, user_regs_struct r) {
    TraceeMemory memory(tid);
    put_back_in_call(r, memory);
    auto code = -static_cast<int64_t>(r.rax);
    if (static_cast<int64_t>(r.orig_rax) < 0 || !begins_again(code) || code == abi::kErestartNoIntr) return false;
    auto nr = r.orig_rax;
    bool sends = row_of(nr).socket_events == POLLOUT && nr != SYS_connect && nr != SYS_pwritev2;
    if (sends || nr == SYS_splice || nr == SYS_recvmmsg || message_flags_of(nr, call_arguments(r)) & MSG_WAITALL) return false;
    return !time_out_of(nr) && !socket_wait(tid, nr, r.rdi);
}

Result<uint16_t> put_in_front_of_call(ThreadState& s, GuestMemory& memory, const Waited& waited) {
    auto& r = s.regs;
    put_back_in_call(r, memory);
    bool in_call = is_behind_interrupted_call(r);
    auto number = std::exchange(r.orig_rax, ~uint64_t{0});
    if (!in_call) return 0;
    auto meant = static_cast<uint16_t>(-static_cast<int64_t>(r.rax));
    if (number == SYS_restart_syscall) {
        auto first = resumed_call(r, memory);
        if (!first) return fail(fmt::format("thread {} is in a wait that can't be begun anew", s.tid.value));
        number = *first;
    }
    r.rax = number;
    r.rip -= 2;
    if (number == SYS_poll) r.rdx = less(r.rdx, waited);
    if (number == SYS_epoll_wait || number == SYS_epoll_pwait) r.r10 = less(r.r10, waited);
    if (number == SYS_nanosleep) note_sleep(s, memory, r.rdi, r.rsi, waited);
    if (number == SYS_clock_nanosleep && !(r.rsi & TIMER_ABSTIME)) note_sleep(s, memory, r.rdx, r.r10, waited);
    if (is_relative_futex_wait(number, call_arguments(r))) note_sleep(s, memory, r.r10, 0, waited);
    return meant;
}

std::optional<LeftAsleep> sleep_of(HomeTid tid, const std::optional<SleepsHere>& known, const Waited& waited) {
    ThreadState s{.tid = tid};
    TraceeMemory memory(tid);
    if (!tracee::registers(tid, s.regs)) return std::nullopt;
    auto now = steady_clock::now();
    auto left = left_of_sleep(known, s.regs, now);
    if (!left && static_cast<int64_t>(s.regs.rax) != -abi::kErestartBlock) return std::nullopt;
    if (!put_in_front_of_call(s, memory, waited) || !s.sleep_ns) return std::nullopt;
    auto until = now.time_since_epoch() + left.value_or(nanoseconds(s.sleep_ns));
    return LeftAsleep{tid, s.regs.rsp, s.regs.rip + 2, s.regs.rax, static_cast<uint64_t>(nanoseconds(until).count())};
}

// The next supervisor cannot ask the scheduler when a poll began, and must tell a known sleep from a later one.
void mark_wait_for_handover(user_regs_struct& r, HomeTid tid, bool is_known_sleep, const Waited& waited) {
    TraceeMemory memory(tid);
    if (ThreadState s{.tid = tid, .regs = r}; put_in_front_of_call(s, memory, waited).value_or(0) && s.regs.rax == SYS_poll) r.rdx = s.regs.rdx;
    if (is_known_sleep && static_cast<int64_t>(r.rax) == -abi::kErestartBlock) r.orig_rax = SYS_restart_syscall;
}

// One that has been resumed is a restart_syscall(2), and a later one at the same place isn't. It may be on its way there.
std::optional<SleepsHere> if_still_in(const LeftAsleep& sleep) {
    int nr = blocked_call(sleep.tid).nr;
    if (nr != SYS_restart_syscall && nr != -1) return std::nullopt;
    return SleepsHere{sleep.stack, sleep.code, sleep.nr, steady_clock::time_point(nanoseconds(sleep.until_ns))};
}

void note_futex_wait(const user_regs_struct& r, GuestMemory& memory, const Waited& waited, std::optional<SleepsHere>& known) {
    if (static_cast<int64_t>(r.rax) != -abi::kErestartBlock || !is_relative_futex_wait(r.orig_rax, call_arguments(r))) return;
    ThreadState s;
    note_sleep(s, memory, r.r10, 0, waited);
    known.reset();
    if (s.sleep_ns) known = {r.rsp, r.rip, SYS_futex, steady_clock::now() + nanoseconds(s.sleep_ns)};
}

bool is_same_wait(HomeTid tid, const user_regs_struct& r, const WaitsOn& wait) {
    constexpr uint64_t kOneMoreWait = 2;           // it has fallen asleep, and stopped
    if (wait.stack != r.rsp || wait.code != r.rip) return false;
    if (steady_clock::now() > wait.went_on + wait.given) return false;             // the kernel has ended that one
    auto sleeps = sleeps_of(tid);
    return sleeps && *sleeps <= wait.sleeps + kOneMoreWait;
}

bool go_on_waiting(HomeTid tid, user_regs_struct& r, GuestMemory& memory, const Waited& waited,
                   std::optional<WaitsOn>& wait) {
    if (static_cast<int64_t>(r.rax) != -EINTR) return false;
    auto limit = time_out_of(r.orig_rax);
    auto given = limit ? time_given(*limit, r, memory) : std::nullopt;
    if (auto at_socket = socket_wait(tid, r.orig_rax, r.rdi)) {
        limit = TimeOut{nullptr, true, -at_socket->when_over};
        given = at_socket->longest;
    }
    if (!limit) return false;
    auto sleeps = given ? sleeps_of(tid) : std::nullopt;
    if (given && !sleeps) return false;
    r.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    if (!given) return true;
    auto now = steady_clock::now();
    if (!wait || !is_same_wait(tid, r, *wait)) wait = WaitsOn{r.rsp, r.rip, 0, *given, now - waited().value_or(nanoseconds(0)), now};
    wait->sleeps = *sleeps, wait->went_on = now;
    auto left = wait->given - (now - wait->since);
    if (left <= nanoseconds(0)) {
        r.orig_rax = ~uint64_t{0}, r.rax = static_cast<uint64_t>(limit->when_over);
        wait.reset();
    } else if (!limit->in_memory) {
        r.*limit->where = static_cast<uint64_t>(ceil<milliseconds>(left).count());
    }
    return true;
}

void put_back_in_interrupted_call(ThreadState& s) {
    if (!s.sleep_ns && !s.interrupted) return;
    int64_t restart = s.sleep_ns ? abi::kErestartNoHand : std::exchange(s.interrupted, 0);
    s.regs.orig_rax = std::exchange(s.regs.rax, static_cast<uint64_t>(-restart));
    s.regs.rip += 2;
}

}  // namespace omx
