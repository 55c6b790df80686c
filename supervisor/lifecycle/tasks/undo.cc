// A clone that home has made and the node can't make (a limit of processes, no memory): home's child goes again, and
// its parent, which gets the node's errno, must not notice that there ever was one (F20): it gets no SIGCHLD of it, and
// nobody who waits for children gets this one.
//
// The kernel tells the parent as soon as we have reaped the child, which we must as its tracer. So before the child
// dies, threads of the parent that wait for children are stopped; calls of the parent's guest that come now are kept.
// Then the parent's own deputy, the caller's thread, reaps the child, and takes a SIGCHLD that is pending because it is
// blocked. One that is not blocked is seen at its delivery stop, like every signal, and goes no further.
#include <sys/wait.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/lifecycle/tasks/lifecycle.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "protocol/base/pidfd.h"

namespace omx {

namespace {
bool sigchld_pending(HomePid pid) { return TaskStatus(pid).mask("ShdPnd") >> (SIGCHLD - 1) & 1; }
}  // namespace

void Lifecycle::on_undo(const UndoFrame& frame) {
    auto child = table_.process(frame.pid);
    auto caller = table_.thread(frame.caller);
    if (caller && caller->process == child) return take_back_thread(*caller, frame.call);
    if (!child || !child->state.has_guest() || child->state.is_exiting()) return;
    bool can = caller && caller->call.is_idle() && !caller->process->undo && !caller->process->state.is_ending() &&
               caller->process != child && !child->state.holds_threads();
    if (!can) {                                // the caller is dying, or somebody has killed the child
        child->state.on_guest_gone();
        return !child->state.holds_threads() ? termination_.end_like_guest(*child, 0) : termination_.release_held(*child);
    }
    caller->process->undo = {.child = child->pid, .child_id = child->ids.own_id(), .caller = caller->tid, .stopped = {}};
    child->state.on_guest_gone(), child->state.begin_exit();
    child->undone_by = caller->process->pid;
    send_signal(child->pidfd.get(), SIGKILL);
}

// The node has asked for a thread ahead of its guest, which made another call. Its maker hasn't come to it yet, or it is
// being made, or it is there.
void Lifecycle::take_back_thread(Thread& maker, uint64_t call) {
    if (maker.call.give_back(call)) return;
    auto made = std::ranges::find(maker.last_made, call, &DeputyThread::Made::call);
    if (made != maker.last_made.end()) syscalls_.end_thread(std::exchange(*made, {}).tid);
}

// A thread that has ended in the middle of its clone is told nothing any more, and the node never hears of the child.
// Natively it might not have come to be: it goes before it has run.
void Lifecycle::end_unborn_of(HomeTid parent) {
    std::vector<Process*> unborn;
    for (auto& [pid, p] : table_.processes())
        if (p->unborn_of == parent) unborn.push_back(p.get());
    for (auto p : unborn) {
        p->unborn_of = HomeTid();
        p->state.on_guest_gone(), p->state.begin_exit();
        if (p->state.holds_threads()) termination_.release_held(*p);
        else syscall(SYS_tkill, p->pid.value, SIGKILL);
    }
}

DeputyProcess* Lifecycle::undoer_of(HomeTid child) {
    auto c = table_.process(HomePid(child.value));
    auto p = c ? table_.process(c->undone_by) : nullptr;
    return p && p->undo && !p->undo->reaping && p->undo->child == c->pid ? p : nullptr;
}

// The child is held at its exit: it can't be waited for yet.
void Lifecycle::hold_waiting_threads(Process& p) {
    if (p.state.holds_threads()) return;               // it has been killed: who is held at his own exit never stops again
    std::vector<std::pair<HomeTid, int>> ended;
    for (auto& [tid, t] : p.threads) {
        if (!t->call.runs_guest_call()) continue;
        auto nr = t->call.active()->call.nr;
        int status = 0;
        unpark(*t);
        if ((nr != SYS_wait4 && nr != SYS_waitid) || !tracee::interrupt(tid)) continue;
        auto& into = tracee::wait_stop(tid, status) ? p.undo->stopped : ended;
        into.emplace_back(tid, status);
    }
    for (auto [tid, status] : ended) on_thread_ended(tid, status);
    if (!sigchld_pending(p.pid))                                 // else that one stands for both
        signals_.unseen_children()[p.undo->child.value] = {p.pid, static_cast<pid_t>(p.undo->child_id)};
}

// It has died, and we have reaped it as its tracer: now it is its parent's.
void Lifecycle::reap_unseen(Process& p) {
    p.undo->reaping = true;
    auto caller = table_.thread(p.undo->caller);
    if (!caller || !caller->call.is_idle()) return undo_done(p);
    auto child = p.undo->child_id;
    struct {
        uint64_t sigchld = uint64_t{1} << (SIGCHLD - 1);
        timespec at_once{};
    } data;
    uint64_t at = own_data(*caller, &data, sizeof data);
    std::vector<SlotOp> ops{op(SYS_wait4, {child, 0, __WALL, 0})};
    if (caller->pidfd_of_child >= 0) ops.push_back(op(SYS_close, {static_cast<uint64_t>(caller->pidfd_of_child)}));
    if (signals_.unseen_children().contains(p.undo->child.value))
        ops.push_back(op(SYS_rt_sigtimedwait, {at, 0, at + offsetof(decltype(data), at_once), 8}));
    injector_.post_ours(*caller, ops);
}

void Lifecycle::undo_done(Process& p) {
    auto stopped = std::move(p.undo->stopped);
    p.undo.reset();
    for (auto [tid, status] : stopped) p.state.ask(Next::replay_stop, tid, status);
    std::vector<HomeTid> all;
    for (auto& [tid, t] : p.threads) all.push_back(tid);
    for (auto tid : all)
        if (auto t = table_.thread(tid); t && t->call.is_idle()) syscalls_.run_waiting(*t);
}

}  // namespace omx
