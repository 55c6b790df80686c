// Adds up where a job has run, and keeps its stays for the timeline. Its size is bounded, however long the job is.
#pragma once
#include <map>

#include "supervisor/base/stay.h"

namespace omx {

class JobSummary {
public:
    static constexpr size_t kMaxStays = 20'000, kMaxReasons = 64;

    JobSummary(double began, bool keeps_stays) : began_(began), keeps_stays_(keeps_stays) {}

    void add(const Stay&);
    // For so long a task has waited in the queue. The waits of several do not add up.
    void add_wait(Bottleneck what, double seconds) { wait_s_[what] += seconds; }
    // The lines of --summary.
    [[nodiscard]] std::vector<std::string> lines(double now) const;
    // If there were too many, only the longer ones.
    [[nodiscard]] const std::vector<Stay>& stays() const { return stays_; }
    [[nodiscard]] double began() const { return began_; }

private:
    [[nodiscard]] Bottleneck bottleneck(double elapsed_s) const;

    double began_;
    bool keeps_stays_;
    std::map<std::string, double> cpu_s_by_node_, cpu_s_by_reason_;
    std::map<Bottleneck, double> cpu_s_by_bottleneck_, wait_s_;
    std::map<std::string, double> cpus_by_node_;
    double calls_s_ = 0;
    std::vector<Stay> stays_;
    double shortest_kept_s_ = 0;
};

// As in "0.25 s", "12.0 s" and "3 h 05 min".
std::string as_duration(double seconds);

}  // namespace omx
