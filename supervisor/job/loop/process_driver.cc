#include "supervisor/job/loop/process_driver.h"

#include <sys/wait.h>

#include "supervisor/files/delegation/delegation_server.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/exec/exec_placement.h"
#include "supervisor/lifecycle/tasks/deferred_stops.h"
#include "supervisor/lifecycle/tasks/deputy_stops.h"
#include "supervisor/lifecycle/tasks/lifecycle.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/between_nodes/relay_source.h"
#include "supervisor/migration/to_checkpoint/checkpointer.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

// A step may wait for a stop, and so enter this again.
void ProcessDriver::run() {
    auto& agenda = table_.agenda();
    while (has_work()) {
        if (session_.has_unhandled_loss()) {
            on_link_lost();
            continue;
        }
        auto* p = table_.process(agenda.front());
        auto step = p ? p->state.take_step() : std::nullopt;
        // NOLINTNEXTLINE(clang-analyzer-core.NonNullParamChecker): only a process has a step.
        step ? take(*p, *step) : agenda.pop_front();
    }
}

bool ProcessDriver::has_work() const { return session_.has_unhandled_loss() || !table_.agenda().empty(); }

void ProcessDriver::on_link_lost() {
    session_.mark_loss_handled();
    delegations_.clear();
    termination_.on_link_lost();
}

bool ProcessDriver::on_children() {
    run();
    int status = 0;
    bool has_news = false;
    for (pid_t tid = 0; (tid = waitpid(-1, &status, __WALL | WNOHANG)) > 0;) {
        if (deferred_stops_.defers(HomeTid(tid), status)) continue;
        on_status(HomeTid(tid), status);
        has_news = true;
    }
    return has_news;
}

void ProcessDriver::on_status(HomeTid tid, int status) {
    WIFSTOPPED(status) ? stops_.on_stop(tid, status) : lifecycle_.on_thread_ended(tid, status);
    run();
}

void ProcessDriver::answer_senders() {
    if (!signals_.has_senders()) return;
    auto senders = signals_.senders_to_answer();
    on_children();  // A signal that is no longer pending may be in a stop that has not been seen.
    signals_.answer_senders(senders);
}

void ProcessDriver::take(Process& p, const DriverStep& step) {
    auto* t = table_.thread(step.tid);
    switch (step.kind) {
        case Next::pursue_goal:
            return pursue_goal(p);
        case Next::collect:
            return t ? collect(*t) : void();
        case Next::continue_migration:
            return continue_migration(p);
        case Next::finish_errand:
            if (p.homecoming) p.homecoming->is_relay() ? relay_.go_on(p) : incoming_.lead_done(p);
            return;
        case Next::finish_clone:
            return t ? lifecycle_.finish_clone_if_ready(*t) : void();
        case Next::finish_undo:
            return p.undo ? lifecycle_.undo_done(p) : void();
        case Next::start_queued_call:
            if (t && t->call.is_idle() && !p.undo) syscalls_.run_waiting(*t);
            return;
        case Next::use_idle_deputy:
            if (t && t->call.is_idle() && !t->call.active() && !t->call.queued() && !p.homecoming)
                deferred_.go_on_emptying(*t);
            return;
        case Next::watch_errands:
            return deferred_.has_errands(p.pid);
        case Next::replay_stop:
            return t ? stops_.on_stop(step.tid, step.status) : void();
        case Next::detach_thread:
            return t ? detacher_.let_go(*t) : void();
        case Next::release_held:
            return termination_.release_held(p);
        case Next::kill_guest:
            return old_copies_.send_kill(p);
        case Next::place_program:
            return p.state.is_held_for(Hold::hand_over) ? placement_.hand_over(p) : void();
    }
}

// What is not permitted now is pursued again when the process next runs as a guest.
void ProcessDriver::pursue_goal(Process& p) {
    if (p.state.goal() == Goal::other_node) return relay_.freeze_if_ready(p);
    if (!p.state.is_wanted_home()) return;
    // The abort may end at once, and then it leaves this step again.
    bool was_permitted = p.may_begin(Operation::recall) == Permission::yes;
    relay_.abort(p.pid, "it is wanted at home");
    if (p.homecoming && p.homecoming->image && !p.homecoming->dies.value) leave_calls(p);
    if (was_permitted && session_.is_up())
        link_.send(FrameType::come, 0, ComeFrame{p.pid, p.state.reason_for_return().text});
}

void ProcessDriver::collect(DeputyThread& t) {
    if (!t.call.is_idle() || !t.call.active()) return;
    take_answers(t);
    if (t.process->homecoming) return restorer_.collect_at_home(t);
    if (t.process->departure) outgoing_.collect_leaving(t);
}

void ProcessDriver::continue_migration(Process& p) {
    if (!p.homecoming) return;
    if (p.homecoming->state.phase() == MigrationPhase::aborting) return incoming_.stay_there(p);
    if (p.homecoming->is_checkpoint()) return checkpointer_.go_on(p);
    p.homecoming->is_relay() || p.homecoming->goes_onward ? relay_.go_on(p) : incoming_.make_room(p);
}

void ProcessDriver::on_homecoming(const HomecomingFrame& frame) {
    auto* p = table_.process(frame.pid);
    if (!p || !p->homecoming || p->homecoming->image || p->state.is_kill_sent()) return;
    if (p->homecoming->is_checkpoint()) return checkpointer_.on_image(*p, frame);
    if (p->homecoming->is_relay()) return relay_.on_image(*p, frame);
    bool has_rooms = p->coming_ahead && p->coming_ahead->rooms.are_ready_for();
    incoming_.on_image(*p, frame, has_rooms ? p->coming_ahead->rooms.all() : std::vector<Room>());
}

// The node cannot send it.
void ProcessDriver::on_stays(const ImageDone& why) {
    auto* p = table_.process(why.pid);
    if (!p) return;
    if (checkpointer_.stops(why.pid) && !p->is_leaving_its_node()) {
        checkpointer_.on_refusal(*p, why.error);
        return p->state.ask(Next::pursue_goal);
    }
    relay_.abort(why.pid, why.error);
    if (p->homecoming && p->homecoming->state.phase() < MigrationPhase::aborting && !p->state.is_kill_sent())
        incoming_.cannot_come_home(*p, why.error);
}

}  // namespace omx
