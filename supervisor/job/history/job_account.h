// Answers `omxsup jobs` and `omxsup cancel`, and records the job when it ends (docs/internals/jobs.md). It owns a
// pidfd of the job's command, and may call the services.
#pragma once
#include <functional>

#include "protocol/base/unique_fd.h"
#include "supervisor/base/options/components.h"
#include "supervisor/job/history/job_record.h"
#include "supervisor/links/control/job_status.h"

namespace omx {

class JobSummary;

// Fills in a record's CPU time, machines and summary.
void add_summary(JobRecord&, const JobSummary&);

struct JobAccountDeps {
    const JobSetup& setup_;
    Control& control_;
    ProcessTable& table_;
    JobReport& report_;
    JobPolicy& policy_;
    StayLog& stays_;
};

class JobAccount : JobAccountDeps {
public:
    JobAccount(const JobAccountDeps&, std::function<bool(HomePid)> is_waiting);

    // Before the job begins.
    void note_older_children();
    // Returns false if the request still needs the answer of the ControlServer.
    bool answers(uint64_t client, const AskFrame&);
    // The supervisor is about to exit. Only the job's first one writes.
    void record();

private:
    std::function<bool(HomePid)> is_waiting_;

    UniqueFd command_;
    std::string last_save_;
};

}  // namespace omx
