#include "supervisor/lifecycle/tasks/job_failure.h"

#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

// The command may have been between two supervisors when the notice came.
void JobFailure::join(MigrationRegistry& registry) {
    auto load = [this](DeputyProcess& p, Parcel&) {
        if (has_failed_ && p.pid == setup_.command) p.watch.forbids_success = true;
    };
    registry.add({.load = load});
}

void JobFailure::on_failed_write(HomePid writer) {
    forbid_success(writer);
    on_notice();
}

void JobFailure::on_notice() {
    has_failed_ = true;
    forbid_success(setup_.command);
}

void JobFailure::forbid_success(HomePid pid) {
    auto* p = table_.process(pid);
    if (!p || std::exchange(p->watch.forbids_success, true)) return;
    if (!p->state.is_handing_over()) interrupt_threads_at_home(*p);
}

}  // namespace omx
