// Carries out what a LossCancellation orders for the processes of this supervisor (docs/internals/losses.md).
#include <sys/wait.h>

#include "supervisor/base/options/run_options.h"
#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/lifecycle/tasks/losses.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

bool Termination::force_exit(HomePid pid) {
    auto* p = table_.process(pid);
    // What a handover carries has been read already.
    if (!p || p->state.is_handing_over()) return false;
    if (!std::exchange(p->watch.forces_exit, true)) {
        p->watch.delays_exit = true;
        interrupt_threads_at_home(*p);
    }
    losses_.tell_canceller({pid, ExitNews::Kind::is_forced});
    return true;
}

void Termination::on_order(const ExitOrder& order) {
    if (order.kind == ExitOrder::Kind::force) return void(force_exit(order.pid));
    auto* p = table_.process(order.pid);
    if (!p) return;
    if (order.kind == ExitOrder::Kind::release) return release_exit(*p);
    if (order.kind == ExitOrder::Kind::exit_now) return exit_now(*p);
    if (auto line = losses_.release(*p)) end_lost_deputy(*p, *line, !p->watch.forces_exit);
}

void Termination::on_leader_end() {
    for (auto& [pid, p] : table_.processes()) release_exit(*p);
}

void Termination::release_exit(Process& p) {
    if (!std::exchange(p.watch.delays_exit, false)) return;
    for (auto& [tid, t] : p.threads)
        if (std::exchange(t->exit_is_delayed, false)) resume_exit(*t);
}

// The order is repeated, so one that meets a migration or an exec can be dropped.
void Termination::exit_now(Process& p) {
    if (!p.watch.forces_exit || p.state.is_ending() || p.state.is_held_at_exec()) return;
    if (p.is_in_its_own_code()) {
        p.watch.exits_at_next_stop = true;
        interrupt_threads_at_home(p);
    } else if (p.state.activity() == Activity::away && session_.is_up()) {
        p.state.doom({.status = W_EXITCODE(kExitOurFailure, 0)});
        old_copies_.send_kill(p);
    }
}

}  // namespace omx
