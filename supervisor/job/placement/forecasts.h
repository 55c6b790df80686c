// Predicts a job's tasks from their siblings, from other runs in the job, and from the user's earlier jobs. It owns the
// file in which those are kept.
#pragma once
#include <set>

#include "policy/cluster/program_history.h"
#include "supervisor/base/options/task_record.h"

namespace omx {

// Empty if the user has no cache directory.
std::string forecast_file();

class Forecasts {
public:
    // The file is read when it is first needed.
    explicit Forecasts(std::string path) : path_(std::move(path)) {}

    void record(const TaskEnded&);
    void guess(const TaskRecord&, const ProgramRun&);
    void forget_children_of(HomePid parent);
    // Empty if nothing is known.
    std::optional<ProgramRun> of(const TaskRecord&);
    float usual_bytes(const TaskRecord& task) { return programs().usual_bytes(task.key); }
    // Whether no such task has ended yet, so that it may still grow.
    [[nodiscard]] bool is_guess(const TaskRecord& task) const { return guessed_.contains(task.key); }
    // Merges what this job has learnt into the file. A failure costs only that knowledge.
    void save();

private:
    ProgramHistory& programs();

    std::string path_;
    ProgramHistory siblings_;
    std::optional<ProgramHistory> programs_;
    std::map<std::string, ProgramRun> stored_;
    std::set<std::string> guessed_;
    std::set<std::string> inherited_;  // Known only from earlier jobs.
};

}  // namespace omx
