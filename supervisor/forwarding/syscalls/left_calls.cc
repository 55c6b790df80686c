#include "supervisor/forwarding/syscalls/left_calls.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/mount_kinds.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/process/blocked_calls/guarded_rest.h"
#include "supervisor/process/records/rest_frame.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/checkpoints/effects/call_classes.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

namespace {
// Calls that take nothing in and give nothing out before they end, so that one which is left and made again is the same,
// as behind SIGSTOP and SIGCONT. A write is one as long as it has found no room at all, or all that is to be received nothing
// (see leave_call). Not what else can be done by half.
bool begins_again_unseen(uint32_t nr, const CallArgs& args) {
    switch (nr) {
        case SYS_read: case SYS_readv: case SYS_accept: case SYS_accept4: case SYS_poll: case SYS_ppoll: case SYS_select:
        case SYS_pselect6: case SYS_epoll_wait: case SYS_epoll_pwait: case SYS_epoll_pwait2: case SYS_pause:
        case SYS_rt_sigsuspend: case SYS_rt_sigtimedwait: case SYS_wait4: case SYS_waitid: case SYS_flock:
        case SYS_fcntl: case SYS_openat: case SYS_open: case SYS_write: case SYS_writev: case SYS_sendto: case SYS_connect:
        case SYS_semop: case SYS_msgrcv: case SYS_msgsnd: case SYS_mq_timedreceive: case SYS_mq_timedsend:
        case SYS_semtimedop: case SYS_creat: case SYS_openat2: case SYS_tee: case SYS_truncate:
            return true;
        case SYS_futex: return !has_two_halves(nr, args);
        case SYS_recvfrom: return (args[3] & (MSG_WAITALL | MSG_PEEK)) != (MSG_WAITALL | MSG_PEEK);
        case SYS_recvmsg: return !(args[2] & MSG_WAITALL);
        case SYS_recvmmsg: return (args[3] & (MSG_WAITFORONE | MSG_WAITALL)) == MSG_WAITFORONE && !args[4];
        default: return false;
    }
}

// Whether the thread can finish its call in its own code, however much of it is done. Not before the process is at home for
// good: one that stays on its node, or goes to another, needs its deputy for the rest.
bool finishes_at_home(const DeputyThread& t) {
    auto& h = t.process->homecoming;
    if (!h || h->state.phase() != MigrationPhase::resuming || h->opened || t.process->borrowed || t.call.active()->proc) return false;
    auto& s = *h->state_of(t.tid);
    auto& call = t.call.active()->call;
    bool is_in_it = s.call != 0 || (t.call.active()->made_again && s.regs.orig_rax == call.nr && call_arguments(s.regs) == call.guest);
    return is_in_it && can_finish_in_frame(t, s.regs);
}
}  // namespace

// Its memory is on the way: what its threads wait for here they wait for in their own name, and the blob can go.
void leave_calls(DeputyProcess& p) {
    bool dies = p.homecoming && p.homecoming->dies.value;                         // no call of it is ever made again
    for (auto& [tid, t] : p.threads) {
        if (!t->call.runs_guest_call()) continue;
        if (t->call.is_asked_to_leave()) continue;
        if (!dies && !may_be_left(*t)) continue;
        t->call.ask_to_leave();
        interrupt(*t);
    }
}

// Of a thread that is in a call of its guest's.
bool may_be_left(const DeputyThread& t) {
    return (!t.call.active()->written && begins_again_unseen(t.call.active()->call.nr, t.call.active()->call.guest)) || finishes_at_home(t);
}

bool may_put_write_aside(const DeputyThread& t) {
    const auto& h = t.process->homecoming;
    if (!h || h->state.kind() != MigrationKind::incoming || h->state.phase() != MigrationPhase::dumping || !h->image ||
        h->is_recovery || h->dies.value || !t.call.runs_guest_call())
        return false;
    const auto& active = *t.call.active();
    bool is_write = active.call.nr == SYS_write || active.call.nr == SYS_writev || active.call.nr == SYS_sendto;
    return is_write && active.written && active.arena && active.arena->after.empty() && !active.over_at && !t.signals_met;
}

void take_up_writes(DeputyProcess& p, DeputyInjector& injector) {
    for (auto& [tid, t] : p.threads)
        if (t->call.aside() && t->call.is_idle()) injector.post(*t, {t->call.take_up()}, true);
}

// At the stop. What the kernel has left undone begins anew; what remains of its time: keep_result.
void leave_call(DeputyThread& t) {
    if (!t.call.runs_guest_call()) return;
    bool rest_at_home = finishes_at_home(t);
    if (t.call.active()->written && !rest_at_home) return;            // some of it is done: it finishes here
    interrupt_call(t);
    user_regs_struct regs;
    if (t.call.active()->restart || !tracee::registers(t.tid, regs) || regs.rip != blob_address(omx_blob_called)) return;
    if (rest_at_home && is_at_guests_own(t, regs) && !is_polling_first(regs) && static_cast<int64_t>(regs.rax) > 0) {
        t.call.note_written(std::exchange(regs.rax, 0));       // so the deputy doesn't write on: see collect_at_home
        tracee::set_registers(t.tid, regs);
    }
    bool says_so = static_cast<int64_t>(regs.rax) == -EINTR;
    // These end with EINTR where others would be restarted. Nobody has sent them a signal; one that comes now still ends
    // them.
    if (says_so && !handled_signal_waits(t)) t.call.interrupt(abi::kErestartNoHand);
}

// Its new time-out, if it has one in a register: which one, and what remains.
std::optional<TimeLeft> time_left_of(const ActiveCall& active, uint16_t restart) {
    auto [kind, at, error] = row_of(active.call.nr).time_out;
    auto timeout = std::chrono::milliseconds(static_cast<int32_t>(active.call.guest[at]));
    if (kind != TimeOutArg::milliseconds || !restart || timeout.count() <= 0) return std::nullopt;
    auto spent = std::chrono::steady_clock::now() - active.since;
    auto left = std::chrono::ceil<std::chrono::milliseconds>(timeout - spent);
    return TimeLeft{at, static_cast<uint64_t>(std::max<int64_t>(0, left.count()))};
}

// A call that may last for long, and needs nothing of its guest meanwhile. Others are over in a moment.
bool goes_on_alone(const DeputyThread& t) {
    if (!t.call.has_guest_call() || t.call.active()->proc || may_be_left(t)) return false;
    return t.process->slots->slot(t.slot).ops[t.call.active()->guest_op].flags & OMX_OP_GUEST_CALL;
}

bool probes_stream_in_use(const DeputyThread& t, const CallHead& head) {
    bool is_probe = head.nr == SYS_lseek && head.args[1] == 0 && head.args[2] == SEEK_CUR;
    if (!is_probe || head.args[0] != t.call.active()->call.guest[0]) return false;
    struct stat file{};
    if (!cached_stat(fmt::format("/proc/{}/fd/{}", t.tid.value, static_cast<int>(head.args[0])), file)) return false;
    return S_ISFIFO(file.st_mode) || S_ISSOCK(file.st_mode);
}

// What a call has brought, as the node would have got it: its thread is free for other work, and the memory for it may
// not be here yet.
void keep_result(DeputyThread& t) {
    auto& active = *t.call.active();
    // What was asked of the node about another process's memory is read anew, at home.
    // So is CPU time, of which this answer lacks the node's part.
    bool again = active.proc || is_only_checked_at_home(active.call.nr) || reads_cpu_time(active.call.nr, active.call.guest);
    keep_result(t, active, again ? ReplyHead{-EINTR, 513} : head_of(t, active));
}

void keep_result(DeputyThread& t, const ActiveCall& active, const ReplyHead& head) {
    KeptReply kept{.restart = head.restart, .time_left = time_left_of(active, active.restart)};
    if (head.restart && !t.signals_met) t.interrupted_wait.note(active.call.nr, active.call.guest, active.since);
    Writer w(kept.body);
    encode_reply(active.call, head, w);
    t.call.keep(std::move(kept));
}

}  // namespace omx
