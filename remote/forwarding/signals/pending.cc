// Signals that are blocked wait at home: there sigpending, sigwait and signalfd look for them, and there any thread can have them. But
// home doesn't see a handler begin, and may send what its mask blocks (F2). Two things keep those from waiting in the wrong kernel:
//
//   one by one   Of several that a call lets through at once home sends the first and blocks the others. Before the first instruction of
//                its handler home gets that one's mask, as by a call, and its kernel chooses the next.
//   handed back  What has come into a handler that runs goes back ahead of a call that could take it. Not ahead of others: on its way
//                a queued signal could be overtaken by the next.
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/base/masks.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"

namespace omx {
namespace {

uint64_t set_at(const GuestThread& t, uint64_t address) {
    uint64_t set = 0;
    t.process->memory.through(t.tid);
    return read_object(t.process->memory, address, set) ? set : 0;
}

uint64_t blocked_here(const GuestThread& t) {
    uint64_t sent = 0;
    for (auto& s : t.process->signals)
        if (s.tid == t.tid || s.tid == HomeTid()) sent |= bit(s.info.si_signo);
    return sent & t.mask;
}

// Other one-way calls stop earlier, so they cannot use up the room that a call needs to find its signal.
bool may_hand_back(const GuestThread& t) { return t.told < kMostTold / 8 * 7; }

}  // namespace

// ---- one by one ----

bool GuestThread::has_signal_to_take() const {
    auto comes = [&](auto& s) { return (s.tid == tid || process->threads.size() == 1) && !(mask & bit(s.info.si_signo)); };
    return std::ranges::any_of(process->signals, comes);
}

void SignalMasks::on_more_signals(const MaskFrame& frame) {
    if (auto t = guests_.thread(frame.tid)) t->more_signals = true;
}

// It stands in front of a handler, whose stack has nothing below the frame yet. False: it just goes on.
bool SignalMasks::asks_for_next_signal(Thread& t) {
    auto& p = *t.process;
    user_regs_struct regs;
    p.memory.through(t.tid);
    if (p.homing || !tracee::registers(t.tid, regs) || !write_object(p.memory, regs.rsp - sizeof t.mask, t.mask)) return false;
    t.more_signals = false;
    if (forwarder_.forward(t, 0, SYS_rt_sigprocmask, {SIG_SETMASK, regs.rsp - sizeof t.mask, 0, sizeof t.mask})) t.call.mark_before_handler();
    return true;
}

void SignalMasks::on_next_signal(Thread& t, const Reply& reply) {
    if (reply.head.restart && !t.more_signals && asks_for_next_signal(t)) return;              // it has crossed another one
    if (!reply.head.restart) t.mask_at_home = t.mask;
    injector_.resume(t);
}

// ---- handed back ----

// Home's half of this call has succeeded.
void note_pending_call(GuestThread& t, const GuestCall& call) {
    if (call.nr != SYS_rt_sigpending) t.process->read_signals |= set_at(t, call.args[1]);
    else if (auto here = blocked_here(t); here && call.args[1] == sizeof here)
        write_object(t.process->memory, call.args[0], set_at(t, call.args[0]) | here);
}

// The signals that are pending here and that this call would look for at home.
uint64_t signals_missed_by(const GuestThread& t, uint32_t nr, const CallArgs& args) {
    auto wanted = blocked_here(t) & ~bit(SIGTRAP);                 // a deputy can't block that: see mend_trap
    if (wanted) wanted &= nr == SYS_rt_sigtimedwait ? set_at(t, args[0]) : may_block(nr, args) ? t.process->read_signals : 0;
    return wanted ? wanted & TaskStatus(t.tid).pending() : 0;
}

// True: its call begins anew behind that.
bool hands_back_first(GuestThread& t, const GuestCall& call) {
    auto wanted = signals_missed_by(t, call.nr, call.args);
    if (!wanted || !may_hand_back(t)) return false;
    t.to_hand_back = wanted;
    interrupt(t);
    t.process->listener->answer(call.notification, -abi::kErestartNoIntr);
    return true;
}

// Its next program may stay at home. True: the exec begins anew behind that.
bool hands_back_before_exec(GuestThread& t) {
    auto wanted = blocked_here(t) & ~bit(SIGTRAP);
    t.to_hand_back = wanted && may_hand_back(t) ? wanted & TaskStatus(t.tid).pending() : 0;
    if (t.to_hand_back) interrupt(t);
    return t.to_hand_back != 0;
}

// A tracer gets at a signal only where it is delivered: so just those are let through, on the thread's way back into its call.
void begin_handing_back(GuestThread& t, uint64_t wanted) {
    if (!tracee::signal_mask(t.tid, t.mask_behind_handing_back.emplace())) return;
    tracee::set_signal_mask(t.tid, ~wanted);
    tracee::request(PTRACE_SYSCALL, t.tid);
}

// False: that is over, and this stop is for something else.
bool SignalMasks::hands_back(Thread& t, int status) {
    auto& p = *t.process;
    bool is_event = status >> 16, is_at_call = WSTOPSIG(status) == (SIGTRAP | 0x80);
    const bool is_pause = WSTOPSIG(status) == SIGSTOP;  // Somebody on the node has sent it.
    if (siginfo_t info{}; !is_event && !is_at_call && !is_pause && tracee::signal_info(t.tid, info)) {
        real_siginfo(p, info.si_code == SI_TKILL ? t.tid : HomeTid(), info);
        link_.send(FrameType::signal, 0, SignalFrame{p.pid, t.tid, info});
        if (t.told++; !may_hand_back(t)) tracee::set_signal_mask(t.tid, ~uint64_t{0});
        tracee::request(PTRACE_SYSCALL, t.tid);
        return true;
    }
    tracee::set_signal_mask(t.tid, *std::exchange(t.mask_behind_handing_back, std::nullopt));
    if (is_at_call) rest_behind_call(t);             // these stops have taken along any interrupt that was to come
    return is_at_call;
}

}  // namespace omx
