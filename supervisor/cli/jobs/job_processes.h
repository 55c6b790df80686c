// The processes that `omxsup cancel` has to end: those that the job's supervisors name, and their descendants
// (docs/internals/jobs.md). It remembers them from one listing to the next, since the supervisors may exit first.
#pragma once
#include <set>

#include "supervisor/cli/jobs/running_jobs.h"

namespace omx {

class JobProcesses {
public:
    // The listing has begun at `asked`. A process that has started since then may only have inherited a listed pid.
    void add(const RunningJob&, uint64_t asked);
    // Finds their descendants, and returns all that are alive, with each parent before its children.
    std::vector<KnownProcess> alive();

private:
    using Key = std::pair<HomePid, uint64_t>;
    static Key key_of(const KnownProcess& process) { return {process.pid, process.started}; }

    std::set<Key> members_, detached_;
};

// Returns an errno, or 0 if it has sent the signal or the process has ended.
int signal_process(const KnownProcess&, int signal);
// Returns when the process has ended, or at that monotonic time.
void await_end(const KnownProcess&, double deadline);

}  // namespace omx
