#include "supervisor/job/summary/cpu_history.h"

#include <algorithm>
#include <cmath>

namespace omx {

void CpuHistory::add(const Stay& stay) {
    if (!std::isfinite(stay.ended - stay.began)) return;
    double from = std::max(0.0, stay.began - began_), to = std::max(from, stay.ended - began_);
    while (to / interval_s_ >= kIntervals) double_intervals();
    from /= interval_s_, to /= interval_s_;
    auto first = static_cast<size_t>(from), last = static_cast<size_t>(to);
    auto &of_node = by_node_[stay.node], &of_program = series_of_program(stay);
    for (size_t i = first; i <= last; i++) {
        auto start = static_cast<double>(i);
        double share = first == last ? 1 : (std::min(to, start + 1) - std::max(from, start)) / (to - from);
        of_node[i] += share * stay.cpu_s;
        of_program[i] += share * stay.cpu_s;
    }
}

void CpuHistory::double_intervals() {
    static_assert(kIntervals % 2 == 0);
    interval_s_ *= 2;
    for (auto* all : {&by_node_, &by_program_})
        for (auto& [name, series] : *all)
            for (size_t i = 0; i < kIntervals; i++)
                series[i] = i < kIntervals / 2 ? series[2 * i] + series[2 * i + 1] : 0;
}

CpuHistory::Series& CpuHistory::series_of_program(const Stay& stay) {
    if (by_program_.size() == kMaxPrograms && !by_program_.contains(stay.program)) {
        auto least = std::ranges::min_element(cpu_s_by_program_, {}, [](auto& each) { return each.second; });
        by_program_.erase(least->first);
        cpu_s_by_program_.erase(least);
    }
    cpu_s_by_program_[stay.program] += stay.cpu_s;
    return by_program_[stay.program];
}

}  // namespace omx
