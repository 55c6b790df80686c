// Measures the load on the CPUs that this daemon may use. docs/internals/balancer.md explains the method.
#pragma once
#include <map>
#include <set>

#include "protocol/cluster/datagram.h"
#include "remote/daemon/limits/cpu_quota.h"
#include "remote/daemon/limits/other_nodes.h"

namespace omx {

class LoadMeter {
public:
    LoadMeter();
    // `sessions` are the daemon's children. The result's `outside` is the load of processes that belong to no daemon.
    NodeState measure(const std::vector<HomePid>& sessions, double now);

private:
    struct CpuTicks {
        uint64_t busy = 0, of_tasks = 0, all = 0;
    };
    struct Guests {
        float runnable = 0;
        float cpu_each = 0;  // What a thread that was runnable all the time got. 0: not known.
    };
    float measure_busy_cpus(const std::string& stat, const CpuSet&);
    float measure_others_cpu(const std::set<HomePid>& tree, double now);
    float count_others(const std::string& stat, const CpuSet&, float guests, const std::set<HomePid>& tree, double now);
    Guests measure_guests(const std::set<HomePid>& tree, double now);
    void refresh_speed(double now);
    NodeState within_quota(NodeState, float guests, const CpuSet&, const std::set<HomePid>& tree,
                           const OtherNodes::Sample&, double now);

    OtherNodes other_nodes_;
    std::optional<CpuQuota> quota_;
    double next_quota_ = 0, next_quota_scan_ = 0;
    float rivals_for_quota_ = 0, foreign_in_quota_ = 0;
    CpuTicks ticks_;
    size_t online_cpus_ = 0;
    float busy_cpus_ = 0, others_cpu_ = 0, scanned_ = 0, speed_ = 0;
    double next_scan_ = 0, next_speed_ = 0, speed_pause_s_ = 0.25, guests_measured_ = 0;
    double others_ticks_ = 0, others_measured_ = 0;
    std::map<HomeTid, double> guests_running_s_;
};

}  // namespace omx
