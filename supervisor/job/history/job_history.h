// The user's directory of ended jobs (docs/internals/jobs.md). Each job has a file of its own, so that the machines of
// a shared home need no lock.
#pragma once
#include <filesystem>

#include "policy/rules/policy.h"
#include "supervisor/job/history/job_record.h"

namespace omx {

// False if either layer says job-history = false, or might say so behind a mistake.
bool keeps_job_history(const Policy&);

class JobHistory {
public:
    static constexpr size_t kMaxJobs = 1000;

    struct Records {
        std::vector<JobRecord> jobs;        // In the order of their ends.
        std::vector<std::string> problems;  // A sentence for each file that is left out.
    };

    // Below $XDG_STATE_HOME or ~/.local/state. It fails if neither is set.
    static Result<JobHistory> of_user();

    // Deletes the oldest jobs beyond the limit. After a failure no part of the record is left.
    Status add(const JobRecord&) const;
    // For a supervisor, which must not wait for a file server. A failure is silent.
    void add_without_waiting(const JobRecord&) const;
    // It first waits briefly for the records that are on their way to a file server.
    [[nodiscard]] Records read() const;

private:
    JobHistory(std::filesystem::path base, const char* below, bool may_make_base)
        : base_(std::move(base)), directory_(base_ / below), may_make_base_(may_make_base) {}
    [[nodiscard]] Status make_directory() const;
    [[nodiscard]] std::vector<std::string> file_names() const;

    std::filesystem::path base_, directory_;
    bool may_make_base_;
};

}  // namespace omx
