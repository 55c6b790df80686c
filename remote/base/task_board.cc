#include "remote/base/task_board.h"

#include <sys/mman.h>

namespace omx {

void TaskQuota::publish(size_t tasks) const {
    auto count = static_cast<int32_t>(tasks);
    if (own_ && own_->load(std::memory_order_relaxed) != count) head_->all += count - own_->exchange(count);
}

bool TaskQuota::allows(size_t tasks, size_t more) const {
    publish(tasks);
    auto added = static_cast<int64_t>(more);
    if (!own_) return true;
    auto limits = head_->limits.load();
    return *own_ + added <= limits.job && head_->all + added <= limits.node;
}

Result<TaskBoard> TaskBoard::make(size_t jobs, TaskLimits limits) {
    size_t bytes = sizeof(BoardHead) + (jobs + 1) * sizeof(std::atomic<int32_t>);
    void* at = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (at == MAP_FAILED) return fail_errno("no memory to count the guests in");
    TaskBoard board;
    board.head_.reset(static_cast<BoardHead*>(at), [bytes](void* mapped) { munmap(mapped, bytes); });
    board.counts_ = reinterpret_cast<std::atomic<int32_t>*>(board.head_.get() + 1);
    board.set_limits(limits);
    board.set_spare_bytes(INT64_MAX);
    return board;
}

size_t TaskBoard::take_slot() {
    if (free_.empty()) return ++last_;
    auto slot = free_.back();
    free_.pop_back();
    return slot;
}

void TaskBoard::release_slot(size_t slot) {
    quota(slot).publish(0);
    free_.push_back(slot);
}

}  // namespace omx
