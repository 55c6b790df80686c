// Has all processes of a job stand still at home, by requests to their supervisors (docs/internals/saving.md#the-cut).
// It owns the connections to those, and the job goes on when it is destroyed.
#pragma once
#include <map>

#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/saving/dump/process_census.h"
#include "supervisor/saving/file/transfer_meter.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {

class JobCut {
public:
    // The job need have no supervisor. Its identity's pid is that of its root.
    JobCut(JobIdentity job, const FreezeTerms& terms, TransferMeter& meter)
        : job_(std::move(job)), terms_(terms), meter_(meter) {}
    ~JobCut() { thaw(); }
    JobCut(const JobCut&) = delete;
    JobCut& operator=(const JobCut&) = delete;

    // The error's code is EBUSY if another command is saving the job.
    Status freeze();
    // Fills in the job's root, its options, and its processes without memory and files.
    Status dump(SavedJob&);
    // Fails unless all processes have stood still since `freeze`.
    Status check_frozen();
    // That of --save-to, if the job has one.
    [[nodiscard]] const std::string& own_file() const { return own_file_; }
    // Those with which the job began, or zeroes if that is not known.
    [[nodiscard]] const StandardStreams& streams() const { return streams_; }
    [[nodiscard]] const Ranges& holes_of(pid_t home_pid) const { return dumps_.at(home_pid).holes; }
    // Kills the processes, and has the job's record name that file.
    Status end(const std::string& file);
    // Leaves the job alone. Each process has one sentence at most.
    std::map<HomePid, std::string> find_obstacles(const StandardStreams& at_its_start);
    void thaw();
    // Signals that wait for the save keep waiting.
    void thaw_for_another_try();

private:
    Status ask_all(JobRequest);
    Status await_answer(pid_t supervisor, Link&);
    struct Survey {
        pid_t silent = 0;  // A supervisor without whose answer it may be incomplete.
        uint64_t bytes_away = 0;
        std::set<HomePid> guests;
    };
    void find_root();
    // Finds the tree.
    Survey survey();
    Status connect(pid_t supervisor);
    Status supervise_untraced(const std::vector<TreeMember>&);

    JobIdentity job_;
    FreezeTerms terms_;
    TransferMeter& meter_;

    HomePid root_;
    std::map<pid_t, std::unique_ptr<Link>> links_;
    std::vector<KnownProcess> own_supervisors_;
    std::vector<TreeMember> tree_;
    std::set<HomePid> held_;
    std::map<pid_t, ProcessDump> dumps_;
    StandardStreams streams_{};
    SavedOptions options_;
    std::string own_file_;
};

}  // namespace omx
