// The pid 1 of a restored job, in new pid, mount and time namespaces (docs/internals/saving.md#restoring). It builds
// the job, and then only reaps its processes. The job is killed if this object goes before `release`.
// It must start no thread, which would take one of the job's ids. loader/os/process_locks.h may start one for any
// question that is not about a stopped tracee.
#pragma once
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/saving/restore/process_restore.h"

namespace omx {

class JobInit {
public:
    // Whether this machine lets the user have those namespaces.
    static Status check_namespaces();
    // Returns when all threads are parked. The init keeps `sign` open for as long as the job lives.
    static Result<JobInit> start(SaveReader&, UniqueFd sign);

    // The threads have the ids by which this process knows them.
    [[nodiscard]] const ParkedJob& parked() const { return parked_; }
    [[nodiscard]] const JobClocks& clocks() const { return clocks_; }
    [[nodiscard]] HomeTid outer_id(pid_t inner) const;
    // It gives each wait status of the job's root as an int, and ends with the job.
    [[nodiscard]] int statuses() const { return statuses_.get(); }
    // The processes that are left go on without this one.
    void release();

private:
    void find_outer_ids(HomePid init);

    UniqueFd lifeline_, statuses_;
    ParkedJob parked_;
    JobClocks clocks_;
    std::map<pid_t, HomeTid> outer_ids_;
};

}  // namespace omx
