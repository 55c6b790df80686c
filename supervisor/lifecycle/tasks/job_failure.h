// Keeps a job from exiting with status 0 after a write has failed that had already returned
// (docs/internals/delegations.md#writes-to-files). It owns whether this supervisor knows of such a write.
#pragma once
#include "supervisor/base/options/job_setup.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class JobFailure {
public:
    JobFailure(const JobSetup& setup, ProcessTable& table) : setup_(setup), table_(table) {}

    void join(MigrationRegistry&);
    // The other supervisors must have their notice before the writer goes on, because the command may then exit.
    void on_failed_write(HomePid writer);
    // For Notice::write_has_failed. It may run in the middle of other work.
    void on_notice();

private:
    void forbid_success(HomePid);

    const JobSetup& setup_;
    ProcessTable& table_;
    bool has_failed_ = false;
};

}  // namespace omx
