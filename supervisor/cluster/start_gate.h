// Holds the new programs of a job with --wide at their exec while home has no memory for one more. Such a job starts
// as many tasks as the cluster has CPUs, and those that find no slot at once would all grow at home.
//
// It owns the queue of held processes, and calls higher layers only through its hook.
#pragma once
#include <deque>
#include <optional>

#include "loader/os/memory_left.h"
#include "protocol/event/alarm.h"

namespace omx {

struct TaskSize {
    float bytes = 0;
    bool is_known = false;  // Otherwise it is at least that large.
};

// `busy` is the tasks that compute at home.
bool has_memory_for_task(const MemoryStatus&, float cpus, float busy, TaskSize);

class StartGate {
public:
    // It has the process placed again, which may hold it again.
    using Retry = std::function<void(HomePid)>;
    StartGate(Loop& loop, Retry retry) : retry_(std::move(retry)), next_look_(loop, [this] { look(); }) {}

    // For a process that would begin at home now. Returns true if it is held instead.
    bool holds(HomePid, const std::function<float()>& busy, TaskSize);
    void forget(HomePid pid) { std::erase(held_, pid); }
    // A task has ended, or the job has new slots.
    void wake();
    [[nodiscard]] size_t size() const { return held_.size(); }

private:
    void look();
    void release_signalled();

    Retry retry_;
    std::deque<HomePid> held_;
    std::optional<HomePid> retried_;
    bool is_forced_ = false;
    double admitted_at_ = 0, next_signal_look_ = 0;
    std::chrono::milliseconds pause_{1};
    Alarm next_look_;
};

}  // namespace omx
