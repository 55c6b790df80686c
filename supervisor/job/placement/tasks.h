// Follows the balanced processes of one supervisor as tasks: how much load each is, and what it has used when it ends.
#pragma once
#include <unordered_map>

#include "supervisor/base/options/task_record.h"

namespace omx {

class Tasks {
public:
    // Null if the process is no task.
    [[nodiscard]] const TaskRecord* find(HomePid) const;
    // The runnable threads that it is expected to have.
    [[nodiscard]] float load_of(HomePid) const;
    // The process as whose part the queue counts it, or 0.
    [[nodiscard]] HomePid queued_as(HomePid) const;
    [[nodiscard]] bool is_short(HomePid) const;

    // `cpu_s` is empty if nothing is known.
    void set_forecast(HomePid, std::optional<float> cpu_s);
    // Returns the former value.
    bool set_queued(HomePid, bool is_queued);
    void on_fork(HomePid parent, HomePid child, double now);
    // `cpu_s` is what the process itself has used in all. Returns the task that this ends, if it tells anything.
    std::optional<TaskEnded> on_exec(HomePid, std::string key, float cpu_s, double now);
    // `whole` is what the process has used in all, without the descendants that `on_child_ended` has counted.
    std::optional<TaskEnded> on_exit(HomePid, const ProgramRun& whole, bool is_on_node = false);
    void on_child_ended(const TaskEnded&);
    void on_measured(HomePid, float demand, double now);

    void adopt(HomePid pid, TaskRecord record) { records_[pid] = std::move(record); }
    void forget(HomePid pid) { records_.erase(pid); }

private:
    std::unordered_map<HomePid, TaskRecord> records_;
};

}  // namespace omx
