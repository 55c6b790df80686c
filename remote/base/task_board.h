// Counts the guests' processes and threads in memory that the daemon shares with all workers, so that a worker can
// decide about a clone at once.
#pragma once
#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

struct TaskLimits {
    static constexpr int32_t kNone = 1 << 30;
    int32_t node = kNone, job = kNone;
};

// One job's place on the board. Without one there are no limits.
class TaskQuota {
public:
    TaskQuota() = default;
    TaskQuota(std::atomic<int32_t>& all, std::atomic<int32_t>& own, TaskLimits limits)
        : all_(&all), own_(&own), limits_(limits) {}

    void publish(size_t tasks) const;
    // Whether a job that has `tasks` may have `more`.
    [[nodiscard]] bool allows(size_t tasks, size_t more = 1) const;

private:
    std::atomic<int32_t>*all_ = nullptr, *own_ = nullptr;
    TaskLimits limits_;
};

class TaskBoard {
public:
    static Result<TaskBoard> make(size_t jobs, TaskLimits);

    size_t take_slot();
    // When its worker has ended, in whatever way.
    void release_slot(size_t);
    [[nodiscard]] TaskQuota quota(size_t slot) const { return {counts_.get()[0], counts_.get()[slot], limits_}; }
    [[nodiscard]] bool is_full() const { return counts_.get()[0] >= limits_.node; }

private:
    std::shared_ptr<std::atomic<int32_t>> counts_;  // The sum, then each job's.
    TaskLimits limits_;
    std::vector<size_t> free_;
    size_t last_ = 0;
};

}  // namespace omx
