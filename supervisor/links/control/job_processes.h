// The processes that a cancellation has to end: those that the job's supervisors name, and their descendants
// (docs/internals/jobs.md). It remembers them from one listing to the next, since the supervisors may exit first.
#pragma once
#include <set>

#include "supervisor/base/counters/job_tally.h"

namespace omx {

class JobProcesses {
public:
    void add(const KnownProcess& process) { members_.insert(key_of(process)); }
    // It does not count as another process's descendant.
    void spare(const KnownProcess& process) { detached_.insert(key_of(process)); }
    void add_unless_spared(const KnownProcess&);
    // Finds their descendants, and returns all that are alive, with each parent before its children.
    std::vector<KnownProcess> alive();

private:
    using Key = std::pair<HomePid, uint64_t>;
    static Key key_of(const KnownProcess& process) { return {process.pid, process.started}; }

    std::set<Key> members_, detached_;
};

// Returns an errno, or 0 if it has sent the signal or the process has ended.
int signal_process(const KnownProcess&, int signal);
// The same, but a stopped process is continued, so that it takes the signal.
int signal_to_end(const KnownProcess&, int signal);
// Returns when the process has ended, or at that monotonic time.
void await_end(const KnownProcess&, double deadline);

}  // namespace omx
