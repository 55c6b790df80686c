// Shows the cluster's CPUs to the programs of a job with --wide that size a pool of processes (docs/tasks.md). It
// owns the last list of nodes, and may call the services.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/process/deputies.h"
#include "supervisor/wide/wide_files.h"

namespace omx {

class InitialStack;
class JobPolicy;
class JobReport;
struct JobSetup;
class SupervisorGroup;

class WidePrograms {
public:
    WidePrograms(const JobSetup& setup, SupervisorGroup& group, JobReport& report, JobPolicy& policy)
        : setup_(setup), group_(group), report_(report), policy_(policy) {}

    // The process is stopped behind its exec, and stays in the job.
    void on_exec(DeputyProcess&);

private:
    unsigned cpus_for(DeputyProcess&);
    bool widen(DeputyProcess&, std::string_view name, InitialStack&);
    std::optional<std::string> reachable(const DeputyProcess&, const Result<std::string>& path);

    const JobSetup& setup_;
    SupervisorGroup& group_;
    JobReport& report_;
    JobPolicy& policy_;

    WideFiles files_;
    std::vector<NodeRow> nodes_;
    double next_listing_ = 0;
    bool has_complained_ = false;
};

}  // namespace omx
