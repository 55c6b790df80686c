// The pids of the last processes that have exited under one supervisor. Others may read it in shared memory.
#pragma once
#include <algorithm>
#include <array>
#include <atomic>

#include "protocol/base/types.h"

namespace omx {

class RecentExits {
public:
    void add(HomePid pid) { pids_.at(count_++ % pids_.size()) = pid.value; }
    [[nodiscard]] bool contains(HomePid pid) const {
        return std::ranges::any_of(pids_, [&](const auto& each) { return each == pid.value; });
    }

private:
    std::array<std::atomic<pid_t>, 128> pids_{};
    size_t count_ = 0;
};

}  // namespace omx
