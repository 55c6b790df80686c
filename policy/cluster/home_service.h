// How much of home's link and CPUs its guests take. It checks the estimates against what the supervisors measure.
#pragma once
#include "policy/cluster/planner.h"

namespace omx {

class HomeService {
public:
    void note_spent(float link_bytes, float cpu_s) { bytes_ += link_bytes, cpu_s_ += cpu_s; }
    // At each tick.
    void follow(const Service& estimate, double now);
    // Sets home's `served` and `link_limit`.
    void apply(const Service& estimate, std::span<Site>) const;

private:
    float bytes_ = 0, cpu_s_ = 0;
    double since_ = 0;
    float peak_bytes_per_s_ = 0, overestimated_cpus_ = 0, former_cpus_ = 0;
};

}  // namespace omx
