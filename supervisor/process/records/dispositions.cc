#include "supervisor/process/records/dispositions.h"

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"

namespace omx {

// A deputy's int3 resets SIGTRAP's action for all threads, until mend_trap restores it. An exiting deputy resets it on
// purpose.
static bool may_have_lost_trap_action(const DeputyProcess& p) {
    bool has_set_out = p.departure && p.departure->state.phase() > MigrationPhase::freezing;
    return (p.state.is_remote() || p.homecoming || has_set_out) && !p.state.is_exiting();
}

Disposition disposition(DeputyProcess& p, int signal) {
    const TaskStatus status(p.pid);
    // Without a descriptor to read that with, the signal is passed on, and the kernel that runs the program decides.
    if (!status.exists() && signal != SIGKILL && !stops_by_default(signal)) return Disposition::handled;
    if ((status.mask("SigIgn") | p.used_up) & bit(signal)) return Disposition::ignored;
    if (status.mask("SigCgt") & bit(signal)) return Disposition::handled;
    if (signal == SIGTRAP && p.trap_action && may_have_lost_trap_action(p))
        return p.trap_action->handler == 1 ? Disposition::ignored : Disposition::handled;
    if (ignored_by_default(signal)) return Disposition::ignored;
    if (signal != SIGSTOP && signal != SIGKILL && p.ids.is_init()) return Disposition::ignored;
    return stops_by_default(signal) ? Disposition::stops : Disposition::fatal;
}

// Another thread may have set a handler in the last moment.
bool is_dumping_core(DeputyProcess& p) {
    return p.state.core_signal() && disposition(p, p.state.core_signal()) == Disposition::fatal;
}

Permission may_stop_for(DeputyProcess& p, Operation operation) {
    if (!is_dumping_core(p)) p.state.dump_core(0);
    return p.may_begin(operation);
}

}  // namespace omx
