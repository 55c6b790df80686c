#include "supervisor/forwarding/signals/fatal_signals.h"

#include "loader/procfs/proc_files.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/masks.h"
#include "protocol/base/present.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/process/records/dispositions.h"

namespace omx {

// A non-dumpable process comes in vain, because only its kernel knows that it is one.
bool may_leave_core(DeputyProcess& p, int signal) {
    if (p.state.has_outdated_guest() || p.watch.forces_exit) return false;
    if (p.state.is_core_signal_sent() || !leaves_core(signal)) return p.state.is_core_signal_sent();
    auto dir = ProcDir::open(p.pid);
    auto limits = dir ? dir->read_text("limits") : std::unexpected(dir.error());
    auto core = limits ? core_limit(*limits) : std::unexpected(limits.error());
    if (core && core->allows()) p.state.on_core_signal_sent();
    return p.state.is_core_signal_sent();
}

static bool guest_runs_its_program(const DeputyProcess& p) {
    const auto& state = p.state;
    const bool is_starting = p.unborn_of.value || p.undone_by.value || state.is_in_exec() || state.is_held_at_exec();
    const bool is_ending = state.is_ending() || state.is_kill_sent() || state.has_outdated_guest();
    return state.has_guest() && !is_starting && !is_ending;
}

bool guest_may_block(DeputyThread& t, int signal) {
    auto& p = *t.process;
    const bool waits_for_reply = t.call.has_guest_call() && !t.call.active()->made_again;
    if (waits_for_reply || t.interrupted || p.departure) return false;
    if (!p.homecoming || !p.homecoming->image) return guest_runs_its_program(p);
    const auto* state = p.homecoming->state_of(t.tid);
    return state && state->blocked & bit(signal);
}

void leave_no_core(const DeputyProcess& p) {
    rlimit never{CoreLimit::kNever, CoreLimit::kNever};
    prlimit(p.pid.value, RLIMIT_CORE, &never, nullptr);
}

static bool is_about_to_be_home(const DeputyProcess& p) {
    auto stays_in_call = [](auto& t) { return t.second->call.runs_guest_call() && !may_be_left(*t.second); };
    return p.homecoming && !p.homecoming->deadly && std::ranges::none_of(p.threads, stays_in_call);
}

bool holds_trap_until_all_are_home(DeputyProcess& p, HomeTid tid, int signal) {
    if (signal != SIGTRAP || !p.trap_action || !is_about_to_be_home(p)) return false;
    p.homecoming->held_at_trap.push_back(tid);
    leave_calls(p);
    return true;
}

bool dies_when_all_are_home(DeputyProcess& p, HomeTid tid, int signal) {
    if (!leaves_core(signal) || !is_about_to_be_home(p)) return false;
    p.homecoming->deadly = {tid, signal};
    leave_calls(p);
    return true;
}

bool must_fault_untraced(const DeputyThread& t, const siginfo_t& info) {
    if (!is_fault_or_breakpoint(info) || !t.process->ids.is_init() ||
        disposition(*t.process, info.si_signo) == Disposition::handled)
        return false;
    if (user_regs_struct regs{}; info.si_signo == SIGTRAP && tracee::registers(t.tid, regs))
        regs.rip--, tracee::set_registers(t.tid, regs);
    return true;
}

bool brings_shared_memory(const DeputyProcess& p) {
    const auto* h = p.homecoming.get();
    if (!h || h->state.phase() != MigrationPhase::transferring || h->all_here) return false;
    if (h->is_relay() || h->is_checkpoint()) return false;
    return std::ranges::count(present(h->image).regions, RegionKind::shared_anonymous, &Region::kind) > 0;
}

}  // namespace omx
