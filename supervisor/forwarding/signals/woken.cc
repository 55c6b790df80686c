// A call goes on, whatever has woken its thread that natively wouldn't have: a signal that it ignores, or its tracer. The kernel
// restarts most calls by itself. But some waits say EINTR, and go on here with what is left of their time; and long writes say how
// far they have got (long_writes.h).
#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/base/kernel_abi.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/records/rest_frame.h"
#include "supervisor/process/blocked_calls/guarded_rest.h"
#include "supervisor/process/blocked_calls/socket_waits.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/signals/signal_router.h"

namespace omx {

using namespace std::chrono;

namespace {
SlotOp& guests_op(DeputyThread& t) { return t.process->slots->slot(t.slot).ops[t.call.active()->guest_op]; }

// Of a deputy that stands right behind that operation.
user_regs_struct behind(const SlotOp& op) {
    user_regs_struct regs{};
    regs.orig_rax = op.nr, regs.rax = static_cast<uint64_t>(op.result);
    set_call_arguments(regs, op.args);
    return regs;
}

// -1: they lie elsewhere.
int64_t bytes_of_pieces(const std::byte* iovecs, uint64_t count) {
    if (!iovecs) return -1;
    uint64_t bytes = 0;
    for (iovec piece; count--; iovecs += sizeof piece) std::memcpy(&piece, iovecs, sizeof piece), bytes += piece.iov_len;
    return static_cast<int64_t>(bytes);
}

// The total of a deputy's call with iovecs. -1: it has none, or they lie elsewhere.
int64_t bytes_in_vectors(DeputyThread& t, const user_regs_struct& regs) {
    uint64_t array = regs.rsi, count = regs.rdx;
    if (regs.orig_rax == SYS_sendmsg || regs.orig_rax == SYS_recvmsg) {
        auto header = in_slot(t, regs.rsi, sizeof(msghdr));
        if (!header) return -1;
        msghdr message;
        std::memcpy(&message, header, sizeof message);
        array = reinterpret_cast<uint64_t>(message.msg_iov), count = message.msg_iovlen;
    } else if (regs.orig_rax != SYS_writev && regs.orig_rax != SYS_pwritev2) {
        return -1;
    }
    return bytes_of_pieces(in_slot(t, array, count * sizeof(iovec)), count);
}

// Who takes a signal stops for it before any other thread can find it gone (get_signal() in the kernel's signal.c holds one lock over
// both): we have seen that stop, or it stands there.
bool has_taken_signal(const DeputyProcess& p, steady_clock::time_point since) {
    auto stands_at_one = [](auto& t) {
        siginfo_t info{};
        return tracee::signal_info(t.first, info) && info.si_signo != SIGTRAP;
    };
    return p.signalled_at >= since || std::ranges::any_of(p.threads, stands_at_one);
}

// The rest of one iovec as a call without iovecs. Other threads may be using the program's array, so it must not change.
user_regs_struct rest_of_piece(const LongWrite& w) {
    auto regs = begun_anew(w);
    auto piece = w.pieces.begin();
    uint64_t skip = w.done;
    for (; skip >= piece->iov_len; ++piece) skip -= piece->iov_len;
    regs.rax = regs.rax == SYS_sendmsg ? SYS_sendto : regs.rax == SYS_recvmsg ? SYS_recvfrom : SYS_write;
    regs.rsi = reinterpret_cast<uint64_t>(piece->iov_base) + skip, regs.rdx = piece->iov_len - skip;
    regs.r10 = w.regs.rdx, regs.r8 = regs.r9 = 0;
    return regs;
}

// Each part of a long write gets a socket's whole time-out from the kernel, so its start is kept here.
void note_start_of_wait(DeputyThread& t, const LongWrite& w, steady_clock::time_point since) {
    t.waits_on.reset();
    if (auto wait = socket_wait(t.tid, w.regs.orig_rax, w.regs.rdi)) t.waits_on = WaitsOn{w.regs.rsp, w.regs.rip, 0, wait->longest, since, since};
}

// For a thread without a frame that stands in front of its rest.
void poll_first(const DeputyThread& t, user_regs_struct& regs, ProcessMemory& memory) {
    pollfd socket{static_cast<int>(regs.rdi), events_before_rest(t.process->pid, regs.rax, regs.rdi), 0};
    GuestAddr at(regs.rsp - abi::kRedZoneBytes - sizeof socket);
    if (!socket.events || memory.write(at, std::as_bytes(std::span(&socket, 1))) != sizeof socket) return;
    regs.rax = SYS_ppoll, regs.rdi = at.value, regs.rsi = 1, regs.rdx = regs.r10 = 0;
}

// Puts a thread at home in front of the rest of its long write. False: it stands behind the call, with the count so far.
bool begin_rest(DeputyThread& t, ProcessMemory& memory, bool has_polled = false) {
    auto& w = *t.long_write;
    // The frame of the last part is about to change: the thread must not be in it if we are killed meanwhile.
    tracee::set_registers(t.tid, end_of_write(w));
    auto regs = enter_rest_frame(t, w, memory);
    if (regs && !has_polled) guard_rest(t, *regs);
    if (!regs) {
        // Only we can add up the parts. Without us the program would get too small a count, and write some bytes twice.
        tracee::die_with_supervisor(t.tid, true);
        regs = w.pieces.empty() ? rest_of_write(w, memory) : rest_of_piece(w);
        if (!has_polled) poll_first(t, *regs, memory);
    }
    return tracee::set_registers(t.tid, *regs);
}
}  // namespace

static std::chrono::nanoseconds time_left(const DeputyThread&, std::chrono::nanoseconds given);

// At the stop for an ignored signal. (After SIGCONT those waits say EINTR natively, too.)
void SignalRouter::wait_on(Thread& t, int signal) {
    user_regs_struct regs;
    if (!t.call.runs_guest_call()) return;
    if (!tracee::registers(t.tid, regs) || regs.rip != blob_address(omx_blob_called)) return;
    auto code = -static_cast<int64_t>(regs.rax);
    bool again = static_cast<int64_t>(regs.orig_rax) >= 0 && begins_again(code) && is_at_guests_own(t, regs);
    if (again) t.call.note_wake_up(static_cast<uint16_t>(code));
    if (signal == SIGCONT || t.signals_met) return;                // met: it is over
    if (code != EINTR) deputy_writes_on(t);
    else if (!handled_signal_waits(t) && rest_of_call(t, regs)) tracee::set_registers(t.tid, regs);
}

void SignalRouter::deputy_writes_on(Thread& t) {
    user_regs_struct regs;
    if (!t.call.runs_guest_call() || !tracee::registers(t.tid, regs)) return;
    if (regs.rip != blob_address(omx_blob_called) || !may_be_cut_short(regs) || t.signals_met) return;
    if (!handled_signal_waits(t) && rest_of_call(t, regs)) tracee::set_registers(t.tid, regs);
}

// The kernel wakes one thread for a signal to the whole process, but another one may take it first: one that we let go on from a stop
// just then. The first has no stop, and only what its call says tells of it. True: it is at that call again.
bool SignalRouter::was_woken_in_vain(Thread& t) {
    auto& p = *t.process;
    auto& active = *t.call.active();
    if (p.threads.size() == 1 || !t.call.has_guest_call() || t.signals_met || !active.arena || !active.arena->after.empty()) return false;
    auto& op = guests_op(t);
    auto regs = behind(op);
    bool ended = op.result == -EINTR && !active.restart && !p.slots->slot(t.slot).cancel;
    if (op.result > 0 && op.result == bytes_in_vectors(t, regs)) return false;     // nearly all are whole: no thread is looked at for them
    if ((!ended && !may_be_cut_short(regs)) || !has_taken_signal(p, active.since)) return false;
    if (ended && p.homecoming && !active.written) return t.call.interrupt(abi::kErestartNoHand), false;     // see leave_call
    if (!rest_of_call(t, regs)) return false;
    if (regs.rax != op.nr) return op.result = static_cast<int64_t>(regs.rax), false;                       // its time is over
    t.call.repost();
    injector_.post(t, {op}, true);
    p.state.ask(Next::continue_migration);
    return true;
}

// `regs`: of a deputy behind its guest's call. They become those in front of the rest of it, as does its operation; or behind it, with what
// it says when its time is over. False: it has ended by itself.
bool SignalRouter::rest_of_call(Thread& t, user_regs_struct& regs) {
    TraceeMemory memory(t.tid);
    auto write = woken_from_write(t.process->pid, regs, memory);
    bool waited = static_cast<int64_t>(regs.rax) == -EINTR;
    auto at_socket = write || waited ? socket_wait(t.tid, regs.orig_rax, regs.rdi) : std::nullopt;
    if (!write && !at_socket && !(waited && ends_with_eintr(regs.orig_rax))) return false;
    if (at_socket && !waits_on_at_socket(t, at_socket->longest)) {
        regs.orig_rax = ~uint64_t{0};
        if (waited) regs.rax = static_cast<uint64_t>(-int64_t{at_socket->when_over});
        return waited;
    }
    if (write) {
        t.call.note_written(write->done);                          // which the answer counts
        regs = rest_of_write(*write, memory);
    } else {
        if (regs.orig_rax == SYS_epoll_wait || regs.orig_rax == SYS_epoll_pwait) {
            auto timeout = static_cast<int32_t>(t.call.active()->call.guest[3]);
            if (timeout > 0) regs.r10 = static_cast<uint64_t>(ceil<milliseconds>(time_left(t, milliseconds(timeout))).count());
        } else if (!at_socket && regs.orig_rax != SYS_semop) {
            shorten(t, regs.orig_rax == SYS_rt_sigtimedwait ? regs.rdx : regs.r10);
        }
        t.call.note_wake_up(abi::kErestartNoHand);
        rewind_call(regs);
    }
    guests_op(t).args = call_arguments(regs);
    if (short events = write ? events_before_rest(t.process->pid, regs.rax, regs.rdi) : short{0})
        guests_op(t).flags |= flag_to_poll_first(events), regs.rip = blob_address(omx_blob_next);
    return true;
}

// The socket knows only the whole time-out, with which the call begins again: so we look when it is over. False: it is.
bool SignalRouter::waits_on_at_socket(Thread& t, nanoseconds longest) {
    auto left = time_left(t, longest);
    if (left.count() == 0) return false;
    t.call.note_deadline(t.call.active()->since + longest);
    socket_waits_look_.ring_in(std::min<nanoseconds>(left, milliseconds(1)));      // which finds the earliest of all
    return true;
}

void SignalRouter::end_socket_waits() {
    auto now = steady_clock::now();
    auto next = steady_clock::time_point::max();
    for (auto& [tid, t] : table_.threads()) {
        if (!t->call.is_posted() || !t->call.active() || !t->call.active()->over_at) continue;
        // An interrupt that comes before the deputy has entered the call ends nothing, so it is repeated.
        bool over = *t->call.active()->over_at <= now;
        if (over && t->process->stopped) continue;
        if (over) interrupt(*t);                               // see on_event_stop
        next = std::min(next, over ? now + milliseconds(10) : *t->call.active()->over_at);
    }
    if (next != steady_clock::time_point::max()) socket_waits_look_.ring_in(next - now);
}

// Of the time that its call was given when it began.
static nanoseconds time_left(const DeputyThread& t, nanoseconds given) {
    return std::max(nanoseconds(0), t.call.active()->since + given - steady_clock::now());
}

void shorten(DeputyThread& t, uint64_t address) {
    auto at = address ? in_slot(t, address, sizeof(timespec)) : nullptr;
    if (!at) return;
    timespec timeout;
    std::memcpy(&timeout, at, sizeof timeout);
    constexpr int64_t longest = 1'000'000'000;                 // seconds; beyond it nobody will see a difference
    if (timeout.tv_sec > longest) return;
    if (!t.call.active()->given) t.call.note_time_out(seconds(timeout.tv_sec) + nanoseconds(timeout.tv_nsec));
    auto left = time_left(t, *t.call.active()->given);
    timeout = {.tv_sec = left / seconds(1), .tv_nsec = (left % seconds(1)).count()};
    std::memcpy(at, &timeout, sizeof timeout);
}

// At home it is the program's own call: watched to its end, where the thread finds its registers as they were.
bool writes_on_at_home(DeputyThread& t, const user_regs_struct& regs) {
    auto& p = *t.process;
    if (t.long_write) return true;
    if (p.fresh || p.borrowed) return false;
    TraceeMemory memory(t.tid);
    t.long_write = woken_from_write(p.pid, regs, memory);
    if (!t.long_write) return false;
    note_start_of_wait(t, *t.long_write, steady_clock::now() - slept(t).value_or(nanoseconds(0)));
    if (!begin_rest(t, memory)) t.long_write.reset();
    return t.long_write.has_value();
}

// It stands at the beginning or at the end of a part.
void SignalRouter::on_part_written(Thread& t) {
    auto& p = *t.process;
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    auto result = static_cast<int64_t>(regs.rax);
    if (result == -ENOSYS) return go_on_at_home(p, t.tid);
    auto& w = *t.long_write;
    bool polls = regs.orig_rax == SYS_ppoll, has_polled = polls && result > 0;
    bool woken = result == -abi::kErestartSys || result == -EINTR || (polls && result == -abi::kErestartNoHand);
    if (has_polled) result = 0, woken = is_whole_stream(p.pid, static_cast<int>(w.regs.rdi));
    if (result > 0) w.done += static_cast<uint64_t>(result), note_start_of_wait(t, w, steady_clock::now());
    if (t.waits_on && steady_clock::now() >= t.waits_on->since + t.waits_on->given) woken = false;
    TraceeMemory memory(t.tid);
    bool goes_on = w.done < w.total && (result > 0 || woken) && !handled_signal_waits(t);
    if (!goes_on || !begin_rest(t, memory, has_polled)) {
        end_long_write(t);
        if (may_be_let_go(p)) return p.state.ask(Next::detach_thread, t.tid);
    }
    go_on_at_home(p, t.tid);
}

void end_long_write(DeputyThread& t) {
    if (!t.long_write) return;
    tracee::set_registers(t.tid, end_of_write(*t.long_write));
    t.long_write.reset();
    t.waits_on.reset();
    tracee::die_with_supervisor(t.tid, false);
}

}  // namespace omx
