#include "supervisor/saving/file/fresh_pids.h"

#include <algorithm>

namespace omx {

pid_t first_fresh_pid(const std::vector<PidRange>& used, pid_t pid_max, uint32_t chance) {
    constexpr pid_t kLowest = 300;  // The kernel wraps around to this.
    if (pid_max <= 2 * kLowest) return 2;
    std::vector<PidRange> taken{{pid_max, pid_max}};
    for (auto [first, last] : used) {
        taken.push_back({first, first <= last ? last : pid_max});
        if (last < first) taken.push_back({kLowest, last});
    }
    std::ranges::sort(taken, {}, &PidRange::first);
    pid_t start = kLowest, length = 0, next = kLowest;
    for (auto [first, last] : taken) {
        if (pid_t gap = std::clamp(first, 0, pid_max) - next; gap > length) {
            start = next;
            length = gap;
        }
        next = std::max(next, std::min(last, pid_max) + 1);
    }
    if (length < std::max(pid_max / 16, 8))
        return kLowest + static_cast<pid_t>(chance % static_cast<uint32_t>(pid_max - kLowest));
    // Whoever has used the pids below the range may have gone on, and this job needs room above.
    return start + length / 8 + static_cast<pid_t>(chance % static_cast<uint32_t>(length * 5 / 8 + 1));
}

}  // namespace omx
