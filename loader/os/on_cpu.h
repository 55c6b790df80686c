// Keeps the calling thread on the CPU on which another thread has last run.
#pragma once
#include <sched.h>

#include <optional>

#include "loader/os/task_stat.h"

namespace omx {

inline std::optional<size_t> last_cpu(HomeTid tid) {
    auto cpu = TaskStat(HomePid(tid.value)).number(TaskStat::last_cpu);
    return cpu < uint64_t{CPU_SETSIZE} ? cpu : std::nullopt;
}

class OnCpu {
public:
    explicit OnCpu(std::optional<size_t> cpu) {
        if (!cpu || sched_getaffinity(0, sizeof before_, &before_) != 0) return;
        cpu_set_t one;
        CPU_ZERO(&one);
        CPU_SET(*cpu, &one);
        if (sched_setaffinity(0, sizeof one, &one) == 0) cpu_ = cpu;
    }
    ~OnCpu() {
        if (cpu_) sched_setaffinity(0, sizeof before_, &before_);
    }
    OnCpu(const OnCpu&) = delete;
    OnCpu& operator=(const OnCpu&) = delete;

    explicit operator bool() const { return cpu_.has_value(); }
    // True only if that thread was not running while we asked, because we had its CPU.
    [[nodiscard]] bool displaces(HomeTid tid) const { return cpu_ && last_cpu(tid) == cpu_; }

private:
    cpu_set_t before_{};
    std::optional<size_t> cpu_;
};

}  // namespace omx
