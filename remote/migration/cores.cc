// Who dies of a signal that leaves a core file does so at home: only there are its files' names, its limits, its
// directory, and whoever collects cores. It comes home as every guest does (migration_source.cc), but alone: none of its code
// runs any more, so that of memory which it shares a copy will do.
#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "remote/migration/migration_source.h"

namespace omx {

// At a delivery stop. Home sends a deadly signal only where a core may be left; for faults here it has told the limit.
bool MigrationSource::dies_at_home(Thread& t, const siginfo_t& info, bool from_home) {
    auto& p = *t.process;
    int signal = info.si_signo;
    // An init dies of no signal but a fault, and of that only when it is not traced.
    bool needs_home = p.container.is_init() ? !from_home && is_fault_or_breakpoint(info) : from_home || p.core.allows();
    if (!leaves_core(signal) || !needs_home || p.homing || p.killed) return false;
    TaskStatus status(t.tid);
    bool is_default = !((status.mask("SigCgt") | status.mask("SigIgn")) >> (signal - 1) & 1);
    // In memory where others go on running nothing can be asked of it: it dies here, without a core.
    if (!is_default || has_next_program(p.pid) || shares_all_memory(p)) return false;
    auto name = fmt::format("SIG{}", sigabbrev_np(signal));
    PendingSignal last{t.tid, info};
    set_out(p, {.state{MigrationKind::source, p.pid}, .reason = name + " leaves a core file",
                .call = name, .with = {p.pid}, .dies_of = last});
    rest(t, {});
    return true;
}

}  // namespace omx
