// Decides what each new program of a job with --wide sees of the cluster's CPUs (docs/reference/tasks.md). It owns the
// last list of nodes, and may call the services.
#pragma once
#include "loader/blobs.h"
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/process/records/executed_program.h"
#include "supervisor/process/records/program_fact.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/programs/wide/library_file.h"
#include "supervisor/programs/wide/static_pinning.h"

namespace omx {

class InitialStack;
class SupervisorGroup;

class WidePrograms {
public:
    WidePrograms(const JobSetup& setup, SupervisorGroup& group, DeputyInjector& injector, JobPolicy& policy)
        : setup_(setup), group_(group), injector_(injector), policy_(policy) {}

    // The process is stopped behind its exec, at `stop`. Returns where that has left it.
    JobPolicy::AfterExec on_exec(DeputyProcess&, ExecutedProgram&, const Judgement&, JobPolicy::AfterExec stop);
    // The CPUs that its program is to count. 0: it sees what it would see without --wide.
    unsigned cpus_for(DeputyProcess&);

private:
    struct Needs;
    void widen(DeputyProcess&, const Needs&, InitialStack&, ExecAdditions&);
    void list_nodes(const DeputyProcess&);
    unsigned cpus_by_last_list(DeputyProcess&);
    unsigned cpus_of_job(const DeputyProcess&, const PlacementRules&);

    const JobSetup& setup_;
    SupervisorGroup& group_;
    DeputyInjector& injector_;
    JobPolicy& policy_;

    LibraryFile library_{"wide-", wide_library()};
    ProgramFact<bool, &ServedProgram::sets_affinity, sets_affinity> sets_affinity_;
    ProgramFact<FileOffsets, &ServedProgram::pinning_calls, pinning_calls_in> pinning_calls_;
    std::vector<NodeRow> nodes_;
    double next_listing_ = 0;
};

// The variable that tells scripts the number of CPUs under --wide.
// A program that has it is wide. So it also carries --wide into nested jobs, and over times without a supervisor.
constexpr const char* kCpusVariable = "OMXSUP_CPUS";

}  // namespace omx
