// The CPU time of a job in intervals of equal length, by machine and by program. Every stay counts, and is spread
// evenly over its duration. The intervals grow with the job, so the size depends only on the number of machines.
#pragma once
#include <array>
#include <map>

#include "supervisor/base/counters/stay.h"

namespace omx {

class CpuHistory {
public:
    static constexpr size_t kIntervals = 400, kMaxPrograms = 64;
    using Series = std::array<double, kIntervals>;  // CPU seconds.

    explicit CpuHistory(double began) : began_(began) {}

    void add(const Stay&);
    [[nodiscard]] double interval_s() const { return interval_s_; }
    [[nodiscard]] const std::map<std::string, Series>& by_node() const { return by_node_; }
    // If there are too many programs, those that have used least are forgotten. They still count for their machines.
    [[nodiscard]] const std::map<std::string, Series>& by_program() const { return by_program_; }

private:
    void double_intervals();
    Series& series_of_program(const Stay&);

    double began_;
    double interval_s_ = 1.0 / 1024;  // It doubles to whole seconds.
    std::map<std::string, Series> by_node_, by_program_;
    std::map<std::string, double> cpu_s_by_program_;
};

}  // namespace omx
