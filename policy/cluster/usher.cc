#include "policy/cluster/usher.h"

#include <algorithm>
#include <map>
#include <tuple>

namespace omx {
namespace {

// A smaller process frees less than its deputy and supervisor take.
constexpr float kLeastVictimBytes = 4 * kMib;
// For noticing the shortage, starting the move and freeing the memory.
constexpr float kReactionS = 1.5F;
// A cure lasts so much longer than the move takes.
constexpr float kCalmS = 4;
constexpr float kMaxLeadS = 240;

float travel_s(const Workload& work, std::span<const Site> sites, size_t target) {
    return bytes_taken(work, sites, target) / sites[target == kHomeSite ? work.site : target].bytes_per_s;
}

// Twice the transfer, since a process that runs changes pages that have been sent.
float lead_s(float travel) { return std::min(kMaxLeadS, kReactionS + 2 * travel); }

bool cures(const Workload& work, float freed, const MemoryOutlook& memory, float lead) {
    auto after = memory;
    after.add(-freed, -work.growth);
    return after.spare_in(lead + kCalmS) >= memory.reserve_bytes / 2;
}

PlannedMove move_of(size_t index, std::span<const Workload> workloads, std::span<Site> sites, size_t target,
                    MoveReason reason) {
    const auto& work = workloads[index];
    float travel = travel_s(work, sites, target);
    PlannedMove move{.workload = index, .target = target, .assessment = {.reason = reason, .cost_s = travel}};
    if (reason == MoveReason::short_of_memory) move.shortage_in_s = lead_s(travel);
    apply_move(work, sites, target);
    return move;
}

// The smallest of the candidates that cures the shortage, or else the largest, once it is time for that one to leave.
std::optional<std::pair<size_t, size_t>> choose_victim(std::span<const size_t> ascending,
                                                       std::span<const Workload> workloads,
                                                       std::span<const Site> sites) {
    std::optional<std::pair<size_t, size_t>> chosen;
    bool is_due = false, has_timely = false;
    for (auto index : ascending) {
        const auto& work = workloads[index];
        const auto& memory = memory_at(work, sites, work.site);
        auto target = place_with_room(work, sites);
        if (!target) continue;
        float travel = travel_s(work, sites, *target), lead = lead_s(travel);
        // This one and all larger ones would still be here when memory runs out.
        bool is_late = memory.spare_in(travel + kReactionS) < -memory.reserve_bytes;
        if (is_late && has_timely) return chosen;
        has_timely = !is_late;
        chosen = {index, *target};
        is_due = memory.spare_in(lead) < 0;
        if (cures(work, bytes_freed(work, sites), memory, lead)) break;
    }
    return is_due ? chosen : std::nullopt;
}

// Growth may speed up while a big process is on its way. This is the one that helps most before that has left.
std::optional<std::pair<size_t, size_t>> choose_stopgap(std::span<const size_t> candidates,
                                                        std::span<const Workload> workloads,
                                                        std::span<const Site> sites) {
    std::optional<std::pair<size_t, size_t>> chosen;
    float most = 0;
    for (auto index : candidates) {
        const auto& work = workloads[index];
        const auto& memory = memory_at(work, sites, work.site);
        if (memory.low_bytes >= memory.reserve_bytes / 2) break;
        auto target = place_with_room(work, sites);
        float relief = bytes_freed(work, sites) + work.growth * memory.low_in_s;
        if (!target || work.growth < kMib || relief <= most || travel_s(work, sites, *target) > memory.low_in_s / 2)
            continue;
        chosen = {index, *target};
        most = relief;
    }
    return chosen;
}

bool may_run_short(const MemoryOutlook& memory) {
    return memory.spare_in(kMaxLeadS) < 0 || memory.low_bytes < memory.reserve_bytes;
}

}  // namespace

bool faces_shortage(const Workload& work, std::span<const Site> sites) {
    return memory_at(work, sites, work.site).spare_in(lead_s(work.memory_bytes / Site().bytes_per_s)) < 0;
}

// Home first, since it adds no calls. Then a node that its own users leave alone, with a free CPU and the most memory.
std::optional<size_t> place_with_room(const Workload& work, std::span<const Site> sites) {
    auto rank = [&](size_t i) {
        const auto& site = sites[i];
        return std::tuple(i == kHomeSite, prefers(work, site), !has_own_users(site.outside),
                          site.load + work.demand <= site.cpus, site.memory.spare_in(kMaxLeadS));
    };
    std::optional<size_t> best;
    for (size_t i = 0; i < sites.size(); i++)
        if (i != work.site && !obstacle_at(work, sites, i, Urgency::memory) && (!best || rank(i) > rank(*best)))
            best = i;
    return best;
}

std::vector<PlannedMove> plan_ushering(std::span<const Workload> workloads, std::span<Site> sites, size_t max_moves) {
    std::vector<PlannedMove> moves;
    // By the site and home's domain, which keeps the order the same in every run.
    std::map<std::pair<size_t, uint64_t>, std::vector<size_t>> candidates;
    for (size_t i = 0; i < workloads.size() && moves.size() < max_moves; i++) {
        const auto& work = workloads[i];
        if (auto target = work.is_evicted ? place_with_room(work, sites) : std::nullopt)
            moves.push_back(move_of(i, workloads, sites, *target, MoveReason::evicted));
        else if (bytes_freed(work, sites) >= kLeastVictimBytes && may_run_short(memory_at(work, sites, work.site)))
            candidates[{work.site, work.site == kHomeSite ? work.domain : 0}].push_back(i);
    }
    for (auto& [place, indices] : candidates) {
        std::ranges::stable_sort(indices, {}, [&](size_t i) { return bytes_freed(workloads[i], sites); });
        while (moves.size() < max_moves) {
            auto victim = choose_stopgap(indices, workloads, sites);
            if (!victim) victim = choose_victim(indices, workloads, sites);
            if (!victim) break;
            moves.push_back(move_of(victim->first, workloads, sites, victim->second, MoveReason::short_of_memory));
            std::erase(indices, victim->first);
        }
    }
    return moves;
}

}  // namespace omx
