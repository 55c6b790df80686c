// Adds up where a job has run, and keeps its stays for the timeline. Its size is bounded, however long the job is.
#pragma once
#include <map>

#include "supervisor/job/summary/cpu_history.h"

namespace omx {

class JobSummary {
public:
    static constexpr size_t kMaxStays = 20'000, kMaxReasons = 64;

    JobSummary(double began, bool keeps_stays) : began_(began), keeps_stays_(keeps_stays), cpu_history_(began) {}

    void add(const Stay&);
    // For so long a task has waited in the queue. The waits of several do not add up.
    void add_wait(Bottleneck what, double seconds) { wait_s_[what] += seconds; }
    // The lines of --summary.
    [[nodiscard]] std::vector<std::string> lines(double now) const;
    // None if there were too many.
    [[nodiscard]] const std::vector<Stay>& stays() const { return stays_; }
    [[nodiscard]] bool has_all_stays() const { return has_all_stays_; }
    // It is empty unless stays are kept.
    [[nodiscard]] const CpuHistory& cpu_history() const { return cpu_history_; }
    // Those that a node's guests may use, or 0 if that is not known.
    [[nodiscard]] double cpus_of(const std::string& node) const;
    [[nodiscard]] double began() const { return began_; }
    // Home's name is empty.
    [[nodiscard]] const std::map<std::string, double>& cpu_s_by_node() const { return cpu_s_by_node_; }
    // All that `lines` needs, for another process. What is malformed adds nothing.
    [[nodiscard]] Bytes totals() const;
    void add_totals(View);

private:
    [[nodiscard]] Bottleneck bottleneck(double elapsed_s) const;

    double began_;
    bool keeps_stays_;
    std::map<std::string, double> cpu_s_by_node_, cpu_s_by_reason_;
    std::map<Bottleneck, double> cpu_s_by_bottleneck_, wait_s_;
    std::map<std::string, double> cpus_by_node_;
    double calls_s_ = 0;
    std::vector<Stay> stays_;
    bool has_all_stays_ = keeps_stays_;
    CpuHistory cpu_history_;
};

// As in "0.25 s", "12.0 s" and "3 h 05 min".
std::string as_duration(double seconds);

}  // namespace omx
