#include "supervisor/process/records/dispositions.h"

#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"

namespace omx {

namespace {
// A deputy's int3 resets SIGTRAP's action for all threads, until mend_trap restores it. An exiting deputy resets it on
// purpose.
void add_reset_trap_action(const DeputyProcess& p, DeputyProcess::Actions& actions) {
    bool has_set_out = p.departure && p.departure->state.phase() > MigrationPhase::freezing;
    bool has_deputies = p.state.is_remote() || p.homecoming || has_set_out;
    if (!has_deputies || p.state.is_exiting() || !p.trap_action || (actions.ignored | actions.handled) & bit(SIGTRAP))
        return;
    (p.trap_action->handler == 1 ? actions.ignored : actions.handled) |= bit(SIGTRAP);
}

// As long as no deputy of it sets one, a process's actions stay as they were read last: to read them takes longer than
// all else that a signal needs here. SIGTRAP's is changed by other ways, too (see mend_trap).
DeputyProcess::Actions actions_of(DeputyProcess& p, int signal) {
    auto sets_them = [](auto& t) { return t.second->call.is_posted() && t.second->sets_actions; };
    bool known = p.state.is_remote() && signal != SIGTRAP && std::ranges::none_of(p.threads, sets_them);
    if (known && p.actions) return *p.actions;
    TaskStatus status(p.pid);
    DeputyProcess::Actions now{status.mask("SigIgn"), status.mask("SigCgt")};
    if (signal == SIGTRAP) add_reset_trap_action(p, now);
    p.actions = known ? std::optional(now) : std::nullopt;
    return now;
}
}  // namespace

Disposition disposition(DeputyProcess& p, int signal) {
    auto actions = actions_of(p, signal);
    uint64_t bit = uint64_t{1} << (signal - 1);
    if ((actions.ignored | p.used_up) & bit) return Disposition::ignored;
    if (actions.handled & bit) return Disposition::handled;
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
