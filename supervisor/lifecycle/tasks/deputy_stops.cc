// Every ptrace stop of a process of the job, sorted by what it means.
#include "supervisor/lifecycle/tasks/deputy_stops.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/detach/handovers.h"
#include "supervisor/lifecycle/exec/libuv_rings.h"
#include "supervisor/lifecycle/tasks/lifecycle.h"
#include "supervisor/lifecycle/tasks/losses.h"
#include "supervisor/lifecycle/exec/program_start.h"
#include "supervisor/lifecycle/tasks/usage_watch.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/forwarding/signals/fatal_signals.h"
#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

static bool works_for_journey(const DeputyThread&);

namespace {
// And not a SIGTRAP that somebody has sent while it stood at one.
bool is_int3(const siginfo_t& info) { return info.si_signo == SIGTRAP && info.si_code == SI_KERNEL; }
bool is_at_its_exit(const siginfo_t& info) { return info.si_code == (SIGTRAP | PTRACE_EVENT_EXIT << 8); }
}  // namespace

// Every stop takes along an interrupt that was still to come (ptrace_stop() in the kernel's signal.c). Asked for in a
// stop, it comes right behind it.
void DeputyStops::ask_to_stop_again(HomeTid tid, int status) {
    auto t = table_.thread(tid);
    if (!t || !t->to_stop) return;
    if (tracee::event_of(status) == PTRACE_EVENT_STOP) t->to_stop = false;
    else tracee::interrupt(tid);
}

void DeputyStops::on_stop(HomeTid tid, int status) {
    record_stop(tid.value, status);
    int signal = WSTOPSIG(status);
    ask_to_stop_again(tid, status);
    switch (tracee::event_of(status)) {
        case PTRACE_EVENT_FORK:
        case PTRACE_EVENT_VFORK:
        case PTRACE_EVENT_CLONE:
            return lifecycle_.on_clone_event(tid);
        case PTRACE_EVENT_EXEC:
            return programs_.on_exec(tid);
        case PTRACE_EVENT_EXIT:
            return on_exit_event(tid);
        case PTRACE_EVENT_STOP:
            return on_event_stop(tid, status);
        default:
            break;
    }
    auto t = table_.thread(tid);
    if (!t) {
        tracee::resume(tid, signal == SIGTRAP ? 0 : signal);
        return;
    }
    // Killed out of a stop that we are told of only now, by another thread's exec say: what it was for can't be asked any
    // more. It stands at its exit by now, or will, and we shall be told of that.
    siginfo_t info{};
    if (!tracee::signal_info(tid, info) || is_at_its_exit(info)) return;
    bool in_blob = t->process->state.is_remote() || t->process->homecoming || t->process->departure;
    if (in_blob && is_int3(info) && lifecycle_.on_blob_trap(*t)) return;
    if (in_blob && waits_for_its_guest(*t, info)) return;
    if (signal == tracee::kSyscallStop) {
        if (t->process->watch.changes_exit()) force_exit_status(*t);
        if (t->process->watch.calls_for_ring) refuse_libuvs_ring(*t);
        if ((t->process->is_watched() || t->process->tripwires) && usage_.on_call_stop(*t)) return;
        if (t->process->fresh) return detacher_.on_first_call(*t->process);
        if (t->process->borrowed) return incoming_.on_borrowers_call(*t);
        if (t->long_write) return signals_.on_part_written(*t);
        return go_on_at_home(*t->process, tid);
    }
    if (losses_.holds(*t->process)) return void(tracee::resume(tid));
    if (signal == SIGCHLD) losses_.before_child_signal(*t->process);
    if (t->call.is_at_home() && must_fault_untraced(*t, info)) return detacher_.let_go(*t);
    if (hooks_.holds_back(*t, info)) {           // As for a signal that it ignores.
        t->call.is_at_home() ? wait_on_at_home(*t) : signals_.wait_on(*t, info.si_signo);
        return go_on_at_home(*t->process, tid);
    }
    signals_.on_signal(tid, info);
}

void DeputyStops::on_event_stop(HomeTid tid, int status) {
    auto t = table_.thread(tid);
    if (!t) return lifecycle_.on_first_stop(tid);
    if (t->process->watch.exits_at_next_stop && t->process->is_in_its_own_code() && exit_from_stop(*t)) return;
    usage_.on_event_stop(*t);
    if (handovers_.on_event_stop(*t, status) || hooks_.freezes(*t, status)) return;
    // A deputy that is being prepared has not mapped its slots. It is interrupted again when it is ready.
    if (!t->forced.empty() && t->call.state() != Thread::State::preparing) return run_forced(*t);
    if (may_be_let_go(*t->process)) {
        wait_on_at_home(*t);
        return t->long_write ? go_on_at_home(*t->process, tid) : detacher_.let_go(*t);
    }
    bool was_to_leave = t->call.take_leave_request();
    if (was_to_leave) leave_call(*t);
    if (t->call.take_step_aside_request() && WSTOPSIG(status) == SIGTRAP && deferred_.steps_aside(*t)) return;
    auto& departure = t->process->departure;
    bool to_watch = departure && departure->precopy.stage() == Precopy::Stage::awaits_thread;
    if (to_watch && tid.value == t->process->pid.value) return outgoing_.watch_memory(*t, status);
    int signal = WSTOPSIG(status);
    bool group_stop = signal == SIGSTOP || signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU;
    bool to_leave = t->process->departure && t->process->departure->state.phase() == MigrationPhase::freezing;
    if (to_leave && t->call.is_at_home()) {
        t->process->stopped = group_stop;
        return outgoing_.rest_to_leave(*t);
    }
    if (group_stop && t->call.state() == Thread::State::preparing) {  // its parent's fork doesn't wait for SIGCONT
        t->stops_when_ready = true;
        tracee::resume(tid);
        return;
    }
    // Of all threads the first to tell decides: the leader may have ended (F14). Who is on its way home isn't held there, see
    // stay_there.
    auto& p = *t->process;
    bool works = group_stop && works_for_journey(*t), comes_home = p.homecoming != nullptr;
    bool news = std::exchange(p.stopped, group_stop) != group_stop;
    if (news && p.state.is_remote() && session_.is_up() && !(works && comes_home))
        link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, group_stop});
    if (works) {
        t->stands = false;
        t->stops_when_ready = p.state.is_remote() && !comes_home;
        tracee::resume(tid);
        return;
    }
    if (group_stop && finishes_its_call(*t)) return;
    if (group_stop) {
        tracee::listen(tid);  // stays stopped as its parent was told, and wakes by SIGCONT
        t->stands = true;
        t->signals_met++;                                          // natively it ends some waits: see wait_on
        return;
    }
    if (!std::exchange(t->stands, false)) {                        // SIGCONT ends such waits natively, too
        wait_on_at_home(*t);
        bool has_left_call = was_to_leave && t->call.active() && t->call.active()->restart;
        if (t->call.active() && t->call.active()->over_at && !has_left_call) signals_.wait_on(*t, 0);
        signals_.deputy_writes_on(*t);
    }
    go_on_at_home(*t->process, tid);
    if (was_to_leave && t->call.active() && t->call.active()->written) p.state.ask(Next::continue_migration);
}

// What a deputy does for the way of its process, there or back, doesn't wait for SIGCONT, nor does a call that keeps it from
// that. The stop comes again when it is done.
static bool works_for_journey(const DeputyThread& t) {
    auto& p = *t.process;
    bool travels = p.homecoming || (p.departure && p.departure->state.phase() > MigrationPhase::freezing);
    if (t.call.is_idle()) return travels;
    return t.call.is_posted() && t.call.active() && (travels || t.call.active()->from.ours());
}

// A call that has a half on the node, too, keeps its guest from coming home, and with it all who share its memory: it must
// not last until SIGCONT, which perhaps one of them is to send. It is finished first, and the stop comes again. But a child
// that isn't made yet would escape it: that one is asked for anew when the guest goes on.
bool DeputyStops::finishes_its_call(Thread& t) {
    if (!t.call.runs_guest_call() || !t.process->state.is_remote()) return false;
    auto& call = t.call.active()->call;
    bool leaves_futex = call.nr == SYS_futex && (t.call.active()->restart || t.process->slots->slot(t.slot).cancel);
    if ((!has_two_halves(call.nr, call.guest) && !leaves_futex) || t.process->state.is_in_exec()) return false;
    if (call.nr == SYS_clone && !t.call.active()->child_slot && !t.call.active()->made.value) return take_back_clone(t), false;
    t.stops_when_ready = true;
    tracee::resume(t.tid);
    return true;
}

// It stands still: what it was told to do it has either not seen yet, or would begin again.
void DeputyStops::take_back_clone(Thread& t) {
    if (!enter_blob(t, omx_blob_wait)) return;
    t.process->slots->slot(t.slot).state = OMX_IDLE;
    t.call.finish();
    syscalls_.reply(t, {-EINTR, abi::kErestartNoIntr});
}

// Points a stopped thread at operations of ours, whatever it was doing; what it did is lost, so this is for its end.
void DeputyStops::run_forced(Thread& t) {
    if (!t.process->slots || !enter_blob(t, omx_blob_run)) {
        tracee::resume(t.tid);
        return;
    }
    auto ops = std::exchange(t.forced, {});
    t.told = {};
    t.call.abandon();
    injector_.post_ours(t, ops);
    tracee::resume(t.tid);
}

void DeputyStops::on_exit_event(HomeTid tid) {
    auto t = table_.thread(tid);
    if (!t) {
        tracee::resume(tid);
        return;
    }
    auto& p = *t->process;
    if (p.borrowed) incoming_.give_back(p, tid);
    if (p.departure && p.departure->state.phase() > MigrationPhase::freezing) {           // killed on its way
        if (p.departure->state.phase() >= MigrationPhase::mapping) old_copies_.end_what_is_left(p);
        outgoing_.breaks_away(p);
    }
    bool to_stop = p.departure && (p.departure->state.phase() == MigrationPhase::freezing ||
                                   p.departure->precopy.stage() == Precopy::Stage::awaits_thread);
    if (to_stop && tid.value == p.pid.value) outgoing_.stay(p, kLeaderless);
    bool ours = t->exit_expected || p.state.is_exiting() || p.state.is_in_exec() || !p.state.has_guest() || !session_.is_up();
    if (!ours) {                                  // killed from outside: its guest must be gone first (F11)
        signals_.kill_guest_first(p, tid, 0);
        return;
    }
    hooks_.on_thread_ending(*t);
    if (tid.value == p.pid.value && !p.state.is_remote() && !p.state.is_in_exec()) usage_.on_exit(p);
    report_.write_stats_at_end_of(*t);
    t->call.end();
    if (auto parent = lifecycle_.undoer_of(tid)) lifecycle_.hold_waiting_threads(*parent);
    termination_.resume_exit(*t);
    if (p.homecoming) p.state.ask(Next::continue_migration);     // which may have waited for that
    if (p.state.is_to_detach() && tid.value == p.pid.value) detacher_.look_for_taken_over();
}

}  // namespace omx
