// A deputy waits in a call of its guest's, perhaps for long, and something else is wanted of it: the memory that its process had here
// is to go, or new memory to have room. It steps out of that call, which has brought nothing yet, and makes it again behind the
// other work. Its guest waits on, and hears nothing of it.
#include "supervisor/migration/to_node/deferred_work.h"

#include <sys/syscall.h>

#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/table.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr milliseconds kLong{20}, kTooLong{150};

// It would begin anew.
bool has_time_out_in_memory(const CallHead& call) {
    return (call.nr == SYS_epoll_pwait2 && call.args[3]) || (call.nr == SYS_rt_sigtimedwait && call.args[2]);
}
}  // namespace

static bool may_step_aside(const DeputyThread&);

// In time somebody looks whether its deputy gets to do what its process has left to do here.
void DeferredWork::has_errands(HomePid pid) {
    half_empty_.push_back(pid);
    if (!errands_look_.is_set()) errands_look_.ring_in(kLong);
}

void DeferredWork::look_at_errands() {
    bool again = false;
    for (auto pid : half_empty_) {
        auto p = table_.process(pid);
        if (!p || !p->state.is_remote() || p->homecoming || !session_.is_up()) continue;
        auto lead = table_.thread(HomeTid(pid.value));
        bool room_awaited = p->coming_ahead && p->coming_ahead->rooms.are_awaiting_calls();
        if (p->emptying.empty() && !room_awaited) continue;
        again = true;
        bool busy = lead && lead->call.has_guest_call(), there = lead && !lead->call.has_ended();
        if (there && !busy) continue;
        auto lasts = there ? steady_clock::now() - lead->call.active()->since : nanoseconds::max();
        if (there && lasts >= kLong && may_step_aside(*lead)) lead->call.ask_to_step_aside(), interrupt(*lead);
        else if (room_awaited && lasts >= kTooLong) p->coming_ahead->rooms.refuse();                 // it comes as it is
    }
    if (again) errands_look_.ring_in(kLong);
}

static bool may_step_aside(const DeputyThread& t) {
    if (!t.call.runs_guest_call() || t.process->state.is_in_exec()) return false;
    auto& active = *t.call.active();
    bool plain = active.arena && active.arena->after.empty() && !active.proc && may_block(active.call.nr, active.call.guest);
    return plain && may_be_left(t) && !has_time_out_in_memory({.tid = t.tid, .nr = active.call.nr, .args = active.call.guest});
}

// The thread leaves its slot's operations, and keeps that one for later.
static void put_aside(DeputyThread& t, const SlotOp& op, uint16_t restart) {
    enter_blob(t, omx_blob_wait);
    t.process->slots->slot(t.slot).state = OMX_IDLE;
    t.call.step_aside(op, restart);
    tracee::resume(t.tid);
}

// Its process has no other thread that could map its memory.
static bool puts_write_aside(DeputyThread& t, SignalRouter& signals) {
    user_regs_struct regs;
    if (!may_put_write_aside(t) || handled_signal_waits(t)) return false;
    signals.deputy_writes_on(t);
    if (!tracee::registers(t.tid, regs) || !is_at_guests_own(t, regs)) return false;
    auto op = ops_of(t.process->slots->slot(t.slot))[t.call.active()->guest_op];
    bool is_in_front = regs.rip + 2 == blob_address(omx_blob_called) && regs.rax == op.nr;
    bool is_inside = regs.rip == blob_address(omx_blob_called) && regs.orig_rax == op.nr && begins_again(-static_cast<int64_t>(regs.rax));
    if (!is_in_front && !is_inside) return false;
    put_aside(t, op, 0);
    return t.process->state.ask(Next::continue_migration), true;
}

// At a stop for that. False: its call is over, or a signal comes first.
bool DeferredWork::steps_aside(Thread& t) {
    user_regs_struct regs;
    if (t.process->homecoming) return puts_write_aside(t, signals_);
    if (!may_step_aside(t) || !tracee::registers(t.tid, regs)) return false;
    auto code = -static_cast<int64_t>(regs.rax);
    bool waited = regs.rip == blob_address(omx_blob_called) && static_cast<int64_t>(regs.orig_rax) >= 0;
    if (!waited || !(code == EINTR || begins_again(code)) || handled_signal_waits(t)) return false;
    auto& slot = t.process->slots->slot(t.slot);
    auto op = ops_of(slot)[t.call.active()->guest_op];
    auto restart = static_cast<uint16_t>(code == abi::kErestartSys ? code : abi::kErestartNoHand);
    if (auto left = time_left_of(*t.call.active(), restart)) op.args[left->argument] = left->value;
    put_aside(t, op, restart);
    go_on_emptying(t);
    return true;
}

void DeferredWork::takes_up_call(Thread& t) {
    auto op = t.call.take_up();
    signals_.shorten_restarted_call(t);
    injector_.post(t, {op}, true);
}

// The wait may be over, under way, put aside, or yet to begin.
void DeferredWork::end_remote_wait(HomeTid tid) {
    auto t = table_.thread(tid);
    if (!t) return;
    if (auto aside = t->call.aside()) return syscalls_.reply(*t, {-EINTR, aside->restart});
    if (t->call.runs_guest_call() && t->call.active()->call.nr == SYS_futex) t->call.ask_to_leave(), interrupt(*t);
    auto head = t->call.queued() ? peek_call(View(t->call.queued()->body)) : fail("");
    if (head && head->nr == SYS_futex)
        syscalls_.answer_without_deputy(*head, t->call.take_queued().from, {-EINTR, abi::kErestartNoIntr});
}

void DeferredWork::join(MigrationRegistry& registry) {
    registry.add({.resume = [this](DeputyProcess& p, Resumption how) {
        if (how == Resumption::left_home || how == Resumption::stayed_on_node) has_errands(p.pid);
    }});
}

}  // namespace omx
