// The jobs that run on this machine, put together from the answers of their supervisors.
#pragma once
#include "supervisor/cli/status/process_rows.h"

namespace omx {

struct RunningJob {
    JobIdentity identity;
    uid_t uid = 0;
    std::vector<JobListing> supervisors;
    PsRows processes;

    [[nodiscard]] bool is_answering() const;
};

// The caller's own, or for root all. The oldest is first.
std::vector<RunningJob> running_jobs(JobRequest);

// Those that a user's word names: by id, else by pid, else by name. Only the caller's own jobs have names.
std::vector<const RunningJob*> jobs_named(const std::vector<RunningJob>&, const std::string& word);
// They are separated by blanks.
std::string ids_of(const std::vector<const RunningJob*>&);
// After `omxsup run ... &`, the shell's child may not have executed omxsup yet.
bool is_new_process(const std::string& word);
// Why the word names none of them, and what may have been meant.
std::string no_such_job(const std::vector<RunningJob>&, const std::string& word);

}  // namespace omx
