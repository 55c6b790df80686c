#include "policy/cluster/granted_slots.h"

#include <ranges>

namespace omx {

Workload workload_of(const ProgramRun& run, PlacementRules rules) {
    float cpu_s = std::max(run.cpu_s, 1e-3F);
    return {.calls_per_cpu_s = run.calls / cpu_s,
            .bytes_per_cpu_s = run.bytes / cpu_s,
            .memory_bytes = std::max(run.memory_bytes, rules.expected_bytes),
            .remaining_s = run.cpu_s,
            .rules = std::move(rules)};
}

void GrantedSlots::replace(SlotGrant grant) {
    fits_.clear();
    for (const auto& node : grant.nodes)
        fits_.push_back({.name = node.name, .cpu = node.cpu, .job_bytes = node.job_bytes, .address = node.address});
    grant_ = std::move(grant);
}

// No more of them can still be running than the job's load there.
float GrantedSlots::unseen_bytes(const NodeSlots& node, float load) const {
    float bytes = 0;
    for (auto each = recent_.rbegin(); each != recent_.rend() && load > 0; ++each)
        if (each->address == node.address) bytes += each->bytes, load--;
    return bytes;
}

GrantedSlots::Choice GrantedSlots::choose(const Workload& work, float cost_s, float load_at_home, const LoadAt& load_at,
                                          double now) {
    constexpr double kMemoryLagS = 3;
    constexpr float kWorthCounting = 32 * kMib;
    if (!grant_) return {.assessment = {MoveReason::no_slot}, .wants_more = true};
    while (!recent_.empty() && recent_.front().placed < now - kMemoryLagS) recent_.pop_front();
    std::vector<Site> sites{{.cpus = grant_->home_cpus, .load = grant_->others_at_home + load_at_home}};
    for (const auto& node : grant_->nodes) {
        auto load = load_at(node);
        sites.push_back({.id = sites.size(),
                         .cpus = node.cpus,
                         .speed = node.speed,
                         .load = node.others + load.value_or(0),
                         .outside = node.outside,
                         .round_trip_s = node.round_trip_s,
                         .bytes_per_s = node.bytes_per_s,
                         .memory = {node.free_bytes - unseen_bytes(node, load.value_or(0)), node.reserve_bytes},
                         .usable = load && *load + 0.5F < static_cast<float>(node.slots),
                         .fit = &fits_[sites.size() - 1]});
    }
    auto plan = plan_placement(work, sites, cost_s);
    if (plan.target == kHomeSite)
        return {.assessment = plan.assessment, .wants_more = plan.assessment.reason != MoveReason::not_overloaded};
    const auto& node = grant_->nodes[plan.target - 1];
    if (work.memory_bytes >= kWorthCounting) recent_.push_back({now, node.address, work.memory_bytes});
    return {.node = &node, .assessment = plan.assessment};
}

}  // namespace omx
