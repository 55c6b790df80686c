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

struct BoardHead {
    std::atomic<TaskLimits> limits;
    std::atomic<int32_t> all;
    std::atomic<bool> is_closed;
    std::atomic<uint64_t> spare_bytes;
};

// One job's place on the board. Without one there are no limits.
class TaskQuota {
public:
    TaskQuota() = default;
    TaskQuota(BoardHead& head, std::atomic<int32_t>& own) : head_(&head), own_(&own) {}

    // No process may arrive, but guests may still fork.
    [[nodiscard]] bool is_closed() const { return head_ && head_->is_closed; }
    // What any job could take at the daemon's last sample without meeting a memory limit.
    [[nodiscard]] uint64_t spare_bytes() const { return head_ ? head_->spare_bytes.load() : INT64_MAX; }
    void publish(size_t tasks) const;
    // Whether a job that has `tasks` may have `more`.
    [[nodiscard]] bool allows(size_t tasks, size_t more = 1) const;

private:
    BoardHead* head_ = nullptr;
    std::atomic<int32_t>* own_ = nullptr;
};

class TaskBoard {
public:
    static Result<TaskBoard> make(size_t jobs, TaskLimits);

    size_t take_slot();
    // When its worker has ended, in whatever way.
    void release_slot(size_t);
    [[nodiscard]] TaskQuota quota(size_t slot) const { return {*head_, counts_[slot]}; }
    [[nodiscard]] bool is_full() const { return head_->all >= head_->limits.load().node; }
    void set_limits(TaskLimits limits) { head_->limits = limits; }
    void set_spare_bytes(uint64_t bytes) { head_->spare_bytes = bytes; }
    void set_closed(bool is_closed) { head_->is_closed = is_closed; }

private:
    std::shared_ptr<BoardHead> head_;
    std::atomic<int32_t>* counts_ = nullptr;  // Each job's, behind the head.
    std::vector<size_t> free_;
    size_t last_ = 0;
};

}  // namespace omx
