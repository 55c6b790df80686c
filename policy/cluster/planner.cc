#include "policy/cluster/planner.h"

#include <algorithm>
#include <numeric>

namespace omx {
namespace {

// Loads are counts of threads. Comparing them at the half keeps noise from deciding, and equal loads from swapping.
constexpr float kHalfThread = 0.5F;
constexpr float kMinDemand = 0.5F;
constexpr float kCallHandlingS = 20e-6F;
constexpr float kFixedCostS = 0.05F;
// Seconds of waiting for home in each CPU second.
constexpr float kMaxIoToLeave = 0.5F, kIoOfIoBound = 2;
// A process at home is safe from a node's failure and frees that node. This share of its time is what that is worth.
constexpr float kValueOfHome = 0.1F;
// A target must stay clear of a shortage for this long.
constexpr float kRoomForS = 10;
constexpr size_t kShortlist = 96;
// In seconds for each CPU second. It only decides between places that are about equally fast.
constexpr float kCostOfCrossing = 0.05F;

float io_overhead(const Workload& work, const Site& site) {
    if (work.rules.bound != Bound::unknown) return work.rules.bound == Bound::cpu ? 0 : kIoOfIoBound;
    return least_wait_s(work.calls_per_cpu_s, work.bytes_per_cpu_s, site);
}

// Home's CPU seconds for each of a guest's.
float work_for_home(const Workload& work) {
    if (work.rules.bound != Bound::unknown) return work.rules.bound == Bound::cpu ? 0 : kIoOfIoBound;
    return service_s(work.calls_per_cpu_s, work.bytes_per_cpu_s);
}

// From a third machine the data passes through home, and so crosses two links.
float data_overhead(const Workload& work, std::span<const Site> sites, size_t at) {
    float overhead = 0;
    for (auto [holder, bytes] : work.data)
        if (holder != at)
            overhead += bytes / sites[holder].bytes_per_s + (at == kHomeSite ? 0 : bytes / sites[at].bytes_per_s);
    return overhead;
}

// Wall time for the work of one CPU second at home.
float slowdown(const Workload& work, std::span<const Site> sites, size_t at, float load) {
    const auto& site = sites[at];
    // On a crowded node, others compute during most of its waits for home.
    constexpr float kUnusedWait = 0.25F;
    float io = at == kHomeSite ? 0 : io_overhead(work, site);
    return std::max(1 / site.speed + io, load / site.cpus / site.speed + kUnusedWait * io) +
           data_overhead(work, sites, at);
}

// How many times faster it runs on that node than at home. `is_new`: it is a part of no load yet.
float speedup_on(const Workload& work, std::span<const Site> sites, size_t node, bool is_new) {
    auto time_at = [&](size_t at) {
        return slowdown(work, sites, at, sites[at].load + (at == work.site && !is_new ? 0 : work.demand));
    };
    return time_at(kHomeSite) / time_at(node);
}

bool is_much_faster(const Site& site, const Site& other) {
    constexpr float kMuch = 1.25F;
    return site.speed >= kMuch * other.speed;
}

bool must_yield(const Workload& work, const Site& site) {
    return work.site != kHomeSite && work.demand >= kMinDemand && has_own_users(site.outside) && is_overloaded(site);
}

// The ski-rental rule: whether its calls go on or stop, it loses at most twice what the best choice would have cost.
bool has_lost_enough(const Workload& work, float cost_s) {
    return work.rules.bound == Bound::unknown ? work.lost_s > cost_s : work.rules.bound == Bound::io;
}

// The first guest is always served, and so is one that needs next to nothing.
std::optional<MoveReason> service_obstacle(const Workload& work, std::span<const Site> sites, size_t target) {
    constexpr float kUnused = 0.05F, kNothing = 2e-4F;
    auto exceeds = [](float used, float more, float limit) {
        return used > kUnused * limit && more > kNothing * limit && used + more > limit;
    };
    const auto& home = sites[kHomeSite];
    auto more = service_for(work, sites, target);
    if (exceeds(home.served.bytes_per_s, more.bytes_per_s, home.link_limit)) return MoveReason::link_full;
    if (exceeds(home.served.cpus, more.cpus, kMostServed * home.cpus)) return MoveReason::home_busy;
    return std::nullopt;
}

bool has_memory(const Workload& work, float taken, MemoryOutlook memory, float promised, Urgency urgency,
                bool has_fled) {
    memory.add(promised, 0);
    float bytes = work.memory_bytes + std::min(work.memory_bytes, work.growth * kRoomForS);
    bytes = std::max(bytes, work.reserved_bytes) - (work.memory_bytes - taken);
    if (memory.low_bytes < bytes + memory.reserve_bytes) return false;
    if (urgency == Urgency::memory) return memory.spare_in(kRoomForS) >= bytes + memory.reserve_bytes / 2;
    return memory.spare_in(kRoomForS) >= bytes * (has_fled ? 2 : 1.25F) + memory.reserve_bytes;
}

bool has_any(const CpuFeatures& cpu, const CpuFeatures& features) {
    return !std::ranges::equal(cpu, features, [](uint32_t a, uint32_t b) { return (a & b) == 0; });
}

// A stage of a pipeline waits much on a node, and may still get more done there than on a crowded home.
std::optional<MoveReason> load_obstacle(const Workload& work, std::span<const Site> sites, size_t target, bool is_new) {
    constexpr float kClearGain = 1.25F;
    const auto& node = sites[target];
    bool does_much_io = io_overhead(work, node) > kMaxIoToLeave &&
                        (work_for_home(work) > kMaxIoToLeave || speedup_on(work, sites, target, is_new) < kClearGain);
    // The whole link could feed fewer than two such tasks, and all other guests would wait behind their bytes.
    float transfer_s = work.rules.bound == Bound::unknown ? least_wait_s(0, work.bytes_per_cpu_s, node) : 0;
    bool fills_link = is_new && sites[kHomeSite].usable && transfer_s > kMaxIoToLeave;
    if (fills_link || (does_much_io && 2 * transfer_s > io_overhead(work, node))) return MoveReason::many_bytes;
    if (work.recalled || does_much_io) return MoveReason::io_bound;
    if (has_own_users(node.outside) && !has_room(node, node.load, work.demand)) return MoveReason::in_use;
    return service_obstacle(work, sites, target);
}

// Such a reason holds for all nodes, and so tells more than that of another node.
bool is_about_home(MoveReason reason) { return reason == MoveReason::link_full || reason == MoveReason::home_busy; }

bool returns_to_free_home(const Workload& work, std::span<const Site> sites, float here, float cost_s) {
    const auto& home = sites[kHomeSite];
    return has_room(home, std::max(home.load, home.peak_load), work.demand) && here >= 1 &&
           work.remaining_s * kValueOfHome > cost_s;
}

// Nothing if the data makes no difference, or is outweighed.
std::optional<MoveReason> judge_by_data(const Workload& work, std::span<const Site> sites, size_t target,
                                        const Assessment& numbers) {
    const auto& to = sites[target];
    float saved = data_overhead(work, sites, work.site) - data_overhead(work, sites, target);
    if (saved == 0 || must_yield(work, sites[work.site])) return std::nullopt;
    bool is_faster = slowdown(work, sites, target, to.load + std::max(1.0F, work.demand)) <
                     slowdown(work, sites, work.site, sites[work.site].load);
    if (saved < 0) return is_faster ? std::nullopt : std::optional(MoveReason::near_data);
    if (!is_faster || target == kHomeSite) return std::nullopt;
    if (has_own_users(to.outside) && !has_room(to, to.load, work.demand)) return MoveReason::in_use;
    if (numbers.gain_s <= numbers.cost_s) return MoveReason::too_costly;
    return work.resident ? MoveReason::resident : MoveReason::to_data;
}

MoveReason judge(const Workload& work, std::span<const Site> sites, size_t target, const Assessment& numbers) {
    const auto &from = sites[work.site], &to = sites[target];
    bool goes_home = target == kHomeSite;
    if (auto why = obstacle_at(work, sites, target, Urgency::cpu_time)) return *why;
    if (goes_home && work.recalled) return MoveReason::recalled;
    if (auto why = work.recalled ? std::nullopt : judge_by_data(work, sites, target, numbers)) return *why;
    if (goes_home && has_lost_enough(work, numbers.cost_s)) return MoveReason::does_io;
    if (work.demand < kMinDemand) return MoveReason::idle;
    if (auto why = goes_home ? std::nullopt : load_obstacle(work, sites, target, false)) return *why;
    if (must_yield(work, from)) return MoveReason::yields;
    float here = slowdown(work, sites, work.site, from.load);
    auto wanted = MoveReason::faster;
    if (goes_home && returns_to_free_home(work, sites, here, numbers.cost_s)) {
        wanted = MoveReason::home_is_free;
    } else {
        bool has_faster_cpu = is_much_faster(to, from) && has_room(to, to.load, work.demand);
        if (!is_overloaded(from) && !goes_home && !has_faster_cpu) return MoveReason::not_overloaded;
        // The workers of a pool pause between its rounds.
        float load_there = std::max(to.load, to.recent_load) + work.demand;
        // Loads cannot swap if it leaves a shared CPU for a free one, even a slower one.
        bool gets_own_cpu = is_overloaded(from) && has_room(to, load_there, 0);
        if (!has_faster_cpu && !gets_own_cpu) load_there += kHalfThread;
        if (slowdown(work, sites, target, load_there) >= here) return MoveReason::no_gain;
        // The processes that stay behind gain too, which is the margin for a wrong guess of the remaining time.
        if (numbers.gain_s <= numbers.cost_s) return MoveReason::too_costly;
    }
    return work.resident ? MoveReason::resident : wanted;
}

// The nodes where one more thread would run fastest, fresher figures first. Workloads are tried against these only.
std::vector<size_t> shortlist(std::span<const Site> sites) {
    constexpr float kPenaltyPerSecond = 1e-3F;
    std::vector<std::pair<float, uint32_t>> ranked;
    ranked.reserve(sites.size());
    for (uint32_t i = 1; i < sites.size(); i++) {
        const auto& site = sites[i];
        if (!site.usable || site.memory.spare_in(0) < 0 ||
            (has_own_users(site.outside) && !has_room(site, site.load, 1)))
            continue;
        ranked.emplace_back(time_per_task(site) + site.age_s * kPenaltyPerSecond, i);
    }
    auto end = ranked.begin() + static_cast<ptrdiff_t>(std::min(ranked.size(), kShortlist));
    std::nth_element(ranked.begin(), end, ranked.end());
    std::sort(ranked.begin(), end);
    std::vector<size_t> best{kHomeSite};
    std::transform(ranked.begin(), end, std::back_inserter(best), [](auto& each) { return each.second; });
    return best;
}

float mean_pressure(std::span<const Site> sites) {
    float load = 0, capacity = 0;
    for (const auto& site : sites)
        if (site.usable) load += site.load, capacity += site.cpus * site.speed;
    return load / capacity;
}

// The first fork on a node brings the pages that its relatives will find there, so all that are to follow share the
// cost.
float bytes_charged(const Workload& work, std::span<const Site> sites, size_t target) {
    float own = std::max(0.0F, work.memory_bytes - work.shared_bytes);
    float common = bytes_taken(work, sites, target) - own;
    if (common <= 0) return own;
    float room = sites[target].cpus * std::max(1.0F, mean_pressure(sites)) - sites[target].load;
    return own +
           common / std::max(1.0F, std::min(room, static_cast<float>(sites[work.site].members_of(work.lineage)) / 2));
}

int added_crossings(const Workload& work, size_t target) {
    return work.pipeline ? work.pipeline->added_crossings(work.stage, target) : 0;
}

std::optional<PlannedMove> best_move(const Workload& work, std::span<const Site> sites, std::span<size_t> targets) {
    std::optional<PlannedMove> best;
    const auto& from = sites[work.site];
    // Only a process that yields goes to another node without a gain. Home is the first target, and is always assessed.
    float least = must_yield(work, from) ? INFINITY : slowdown(work, sites, work.site, from.load);
    for (auto target : targets) {
        if (target == work.site) continue;
        float time = slowdown(work, sites, target, sites[target].load + work.demand) +
                     kCostOfCrossing * static_cast<float>(added_crossings(work, target));
        if (target != kHomeSite && time >= least) continue;
        auto assessment = assess(work, sites, target);
        if (!is_move(assessment.reason)) continue;
        best = {.target = target, .assessment = assessment};
        least = time;
    }
    return best;
}

// The nodes that rules name may be missing from the shortlist.
std::optional<PlannedMove> best_move_by_rules(const Workload& work, std::span<const Site> sites) {
    std::vector<size_t> all(sites.size()), preferred;
    std::iota(all.begin(), all.end(), 0);
    std::ranges::copy_if(all, std::back_inserter(preferred),
                         [&](size_t i) { return i == kHomeSite || prefers(work, sites[i]); });
    auto move = best_move(work, sites, preferred);
    return move ? move : best_move(work, sites, all);
}

// Any busy stage of a pipeline relieves its machine, so the one goes that leaves the fewest pipes across links.
void choose_stage(PlannedMove& move, std::span<const Workload> workloads, std::span<const Site> sites,
                  const std::vector<bool>& has_moved) {
    const auto& first = workloads[move.workload];
    auto reason = move.assessment.reason;
    if (!first.pipeline || (reason != MoveReason::faster && reason != MoveReason::home_is_free)) return;
    for (size_t i = 0; i < workloads.size(); i++) {
        const auto& other = workloads[i];
        if (other.pipeline != first.pipeline || other.site != first.site || has_moved[i] ||
            added_crossings(other, move.target) >= added_crossings(workloads[move.workload], move.target))
            continue;
        if (auto assessment = assess(other, sites, move.target); assessment.reason == reason)
            move.workload = i, move.assessment = assessment;
    }
}

// The later stages are not known yet. To take turns between full machines would put every pipe across a link.
bool splits_pipeline(const Workload& work, std::span<const Site> sites, size_t target) {
    return added_crossings(work, target) > 0 && sites[work.site].usable &&
           !has_room(sites[target], sites[target].load, 1);
}

// The cheapest moves for their gain go first: little memory, and a long life ahead. Among comparable ones, those leave
// home first that would survive the death of their node.
float precedence(const Workload& work) {
    constexpr float kWeightOfRisk = 4;
    float cost_s = kFixedCostS + work.memory_bytes / Site().bytes_per_s;
    return work.remaining_s / cost_s / (work.is_hard_to_protect && work.site == kHomeSite ? kWeightOfRisk : 1);
}

void note_assumptions(PlannedMove& move, const Workload& work, const Site& from, const Site& to) {
    constexpr float kNoise = 0.03F;
    move.source_load = from.load;
    move.target_load = to.load;
    move.source_slack = std::max(kHalfThread, from.load * kNoise);
    move.target_slack = std::max({kHalfThread, to.load * kNoise, to.cpus + kHalfThread - work.demand - to.load});
    auto reason = move.assessment.reason;
    if (reason == MoveReason::yields) move.source_slack = from.load - from.cpus - kHalfThread;
    if (reason != MoveReason::faster && reason != MoveReason::yields) move.source_slack = from.load;
}

}  // namespace

float least_wait_s(float calls, float bytes, const Site& site) {
    return calls * (site.round_trip_s + kCallHandlingS) + bytes / site.bytes_per_s;
}

// With encryption and the network stack.
float service_s(float calls, float bytes) {
    constexpr float kCallS = 100e-6F, kBytesPerS = 400e6F;
    return calls * kCallS + bytes / kBytesPerS;
}

Service service_for(const Workload& work, std::span<const Site> sites, size_t target) {
    if (work.site != kHomeSite || target == kHomeSite || work.rules.bound == Bound::cpu) return {};
    float pace = work.demand / slowdown(work, sites, target, sites[target].load + work.demand);
    return {pace * work.bytes_per_cpu_s, pace * work_for_home(work)};
}

const MemoryOutlook& memory_at(const Workload& work, std::span<const Site> sites, size_t site) {
    return site == kHomeSite && work.home_memory ? *work.home_memory : sites[site].memory;
}

std::optional<MoveReason> obstacle_at(const Workload& work, std::span<const Site> sites, size_t target,
                                      Urgency urgency) {
    const auto& site = sites[target];
    if (!site.usable) return MoveReason::unusable;
    if (target != kHomeSite && site.id == work.avoided) return MoveReason::avoided;
    if (target != kHomeSite && work.rules.names_nodes() &&
        !(site.fit && allows_node(work.rules, {site.fit->name, site.fit->address})))
        return MoveReason::forbidden;
    if (const auto* fit = site.fit) {
        if (fit->needs_consent && !work.allows_richer_cpus) return MoveReason::richer_cpu;
        if (!std::ranges::all_of(work.suspects, [&](auto& features) { return has_any(fit->cpu, features); }))
            return MoveReason::lacks_instruction;
        if (fit->job_bytes > 0 && work.memory_bytes * 1.25F > fit->job_bytes) return MoveReason::over_job_limit;
    }
    bool has_fled = work.fled != 0 && site.id == work.fled;
    if (!has_memory(work, bytes_taken(work, sites, target), memory_at(work, sites, target), site.promised_bytes,
                    urgency, has_fled))
        return MoveReason::no_memory;
    return std::nullopt;
}

PlannedMove plan_placement(const Workload& work, std::span<const Site> sites, float cost_s) {
    const auto& here = sites[work.site];
    bool has_cpu = here.usable && has_room(here, here.load, 1);
    float time_here = here.usable ? slowdown(work, sites, work.site, here.load + 1) : INFINITY;
    PlannedMove best{.target = work.site, .assessment = {has_cpu ? MoveReason::not_overloaded : MoveReason::no_node}};
    auto rank = [&](size_t target) {
        const auto& node = sites[target];
        // Among equal nodes the job's own come first, and then the big ones, so that it needs few links.
        float tenths = std::round(10 * slowdown(work, sites, target, node.load + 1));
        return std::tuple(!prefers(work, node), tenths, added_crossings(work, target), node.needs_link,
                          node.needs_link ? -node.cpus : 0, time_per_task(node), node.load / node.cpus, node.age_s);
    };
    for (size_t target = 0; target < sites.size(); target++) {
        const auto& node = sites[target];
        if (target == work.site || !node.usable || (has_cpu && !is_much_faster(node, here))) continue;
        float gain_s = work.remaining_s * (time_here - slowdown(work, sites, target, node.load + 1));
        auto obstacle = obstacle_at(work, sites, target, Urgency::cpu_time);
        if (!obstacle) obstacle = load_obstacle(work, sites, target, true);
        if (!obstacle && splits_pipeline(work, sites, target)) obstacle = MoveReason::no_node;
        if (!obstacle && gain_s <= cost_s) obstacle = gain_s > 0 ? MoveReason::too_costly : MoveReason::no_gain;
        if (!obstacle && (best.target == work.site || rank(target) < rank(best.target)))
            best = {.target = target, .assessment = {MoveReason::placed, gain_s, cost_s}};
        else if (obstacle && best.target == work.site && !has_cpu && !is_about_home(best.assessment.reason))
            best.assessment.reason = *obstacle;
    }
    return best;
}

// A guest's shared bytes are those that its deputy has kept at home.
float bytes_taken(const Workload& work, std::span<const Site> sites, size_t target) {
    bool has_base = target == kHomeSite || sites[target].members_of(work.lineage) > 0;
    return std::max(0.0F, work.memory_bytes - (has_base ? work.shared_bytes : 0));
}

float bytes_freed(const Workload& work, std::span<const Site> sites) {
    return std::max(0.0F, work.memory_bytes - (sites[work.site].members_of(work.lineage) > 1 ? work.shared_bytes : 0));
}

void apply_move(const Workload& work, std::span<Site> sites, size_t target) {
    sites[kHomeSite].served += service_for(work, sites, target);
    for (auto [index, sign] : {std::pair(work.site, -1.0F), std::pair(target, 1.0F)}) {
        auto& site = sites[index];
        site.load = std::max(0.0F, site.load + sign * work.demand);
        auto& memory = index == kHomeSite && work.home_memory ? *work.home_memory : site.memory;
        float bytes = sign < 0 ? bytes_freed(work, sites) : bytes_taken(work, sites, target);
        if (work.lineage) site.families[work.lineage] += static_cast<int>(sign);
        // What it frees is no room for another process before it has left.
        if (sign < 0 && memory.low_in_s == 0) memory.low_bytes = std::min(memory.low_bytes, memory.free_bytes) - bytes;
        memory.add(sign * bytes, sign * work.growth);
    }
    sites[target].promised_bytes += std::max(0.0F, work.reserved_bytes - work.memory_bytes);
    sites[target].recent_load += work.demand;
    sites[target].peak_load += work.demand;
    if (work.pipeline) work.pipeline->move(work.stage, target);
}

bool prefers(const Workload& work, const Site& site) {
    return site.fit && !work.rules.preferred.empty() &&
           matches_node(work.rules.preferred, {site.fit->name, site.fit->address});
}

bool has_room(const Site& site, float load, float demand) { return load + demand < site.cpus + kHalfThread; }

float time_per_task(const Site& site) { return std::max(1.0F, (site.load + 1) / site.cpus) / site.speed; }

bool is_overloaded(const Site& site) { return site.load > site.cpus + kHalfThread; }

bool has_idle_faster_node(std::span<const Site> sites) {
    return std::ranges::any_of(sites, [&](const Site& site) {
        return site.usable && is_much_faster(site, sites[kHomeSite]) && has_room(site, site.load, 1);
    });
}

float share_of(const Site& site) { return site.load > site.cpus ? site.cpus / site.load : 1; }

bool has_own_users(float outside) { return outside >= kHalfThread; }

Assessment assess(const Workload& work, std::span<const Site> sites, size_t target) {
    const auto &from = sites[work.site], &to = sites[target];
    float here = slowdown(work, sites, work.site, from.load);
    float there = slowdown(work, sites, target, to.load + work.demand);
    float rate = target == kHomeSite ? from.bytes_per_s : to.bytes_per_s;
    constexpr float kComparedBytesPerS = 1e9F;
    float sent = bytes_charged(work, sites, target);
    Assessment result{.gain_s = std::max(0.0F, work.remaining_s * (1 - there / here)),
                      .cost_s = kFixedCostS + std::max(sent / rate, work.shared_bytes / kComparedBytesPerS)};
    result.reason = judge(work, sites, target, result);
    return result;
}

std::vector<PlannedMove> plan_moves(std::span<const Workload> workloads, std::span<Site> sites, size_t max_moves) {
    std::vector<size_t> order(workloads.size());
    std::iota(order.begin(), order.end(), 0);
    std::ranges::stable_sort(order, std::greater(), [&](size_t i) { return precedence(workloads[i]); });
    auto targets = shortlist(sites);
    float mean = mean_pressure(sites);
    bool has_faster_node = has_idle_faster_node(sites);
    std::vector<bool> relieved(sites.size()), has_moved(workloads.size());
    std::vector<PlannedMove> moves;
    for (auto index : order) {
        if (moves.size() == max_moves) break;
        if (has_moved[index]) continue;
        const auto& work = workloads[index];
        auto& from = sites[work.site];
        if (work.site == kHomeSite && !is_overloaded(from) && work.data.empty() && !has_faster_node) continue;
        auto move = work.rules.names_nodes() || !work.data.empty() ? best_move_by_rules(work, sites)
                                                                   : best_move(work, sites, targets);
        if (!move) continue;
        // Going below the cluster's mean would take room that busier hosts need, and draw their processes here.
        bool has_enough = relieved[work.site] && from.load / (from.cpus * from.speed) <= mean;
        if (has_enough && move->assessment.reason == MoveReason::faster) continue;
        auto& to = sites[move->target];
        move->workload = index;
        choose_stage(*move, workloads, sites, has_moved);
        const auto& chosen = workloads[move->workload];
        move->service = service_for(chosen, sites, move->target);
        note_assumptions(*move, chosen, from, to);
        moves.push_back(*move);
        relieved[work.site] = has_moved[move->workload] = true;
        apply_move(chosen, sites, move->target);
    }
    return moves;
}

Bottleneck bottleneck_of(MoveReason reason, std::span<const Site> sites) {
    using enum MoveReason;
    auto has_free_cpu = [](const Site& node) { return node.usable && has_room(node, node.load, 1); };
    switch (reason) {
        case not_overloaded:
            return std::ranges::any_of(sites.subspan(1), has_free_cpu) ? Bottleneck::processes : Bottleneck::cpus;
        case no_gain:
        case no_node:
        case in_use:
        case unusable:
            return Bottleneck::cpus;
        case link_full:
        case many_bytes:
            return Bottleneck::link;
        case home_busy:
            return Bottleneck::home_cpu;
        case no_memory:
        case over_job_limit:
            return Bottleneck::memory;
        case io_bound:
            return Bottleneck::calls;
        case too_costly:
            return Bottleneck::short_tasks;
        case forbidden:
        case kept:
        case richer_cpu:
        case lacks_instruction:
            return Bottleneck::rules;
        default:
            return Bottleneck::unknown;
    }
}

std::string_view describe(MoveReason reason) {
    switch (reason) {
        case MoveReason::placed:
            return "it has just started, and is expected to run faster there";
        case MoveReason::to_data:
            return "the files that it reads and writes are there";
        case MoveReason::near_data:
            return "it would be further from its files there";
        case MoveReason::faster:
            return "it gets more CPU time there";
        case MoveReason::home_is_free:
            return "home has a free CPU";
        case MoveReason::yields:
            return "it yields to the node's own users";
        case MoveReason::does_io:
            return "it mostly waits for calls to home";
        case MoveReason::recalled:
            return "it has to go home";
        case MoveReason::short_of_memory:
            return "memory was running short where it was";
        case MoveReason::evicted:
            return "its node has asked it to leave";
        case MoveReason::forbidden:
            return "its policy or --nodes does not allow that node";
        case MoveReason::richer_cpu:
            return "the node's CPU has features that home's lacks, and the job has no --allow-richer-cpus";
        case MoveReason::lacks_instruction:
            return "it has used an instruction that the node's CPU lacks";
        case MoveReason::over_job_limit:
            return "it needs more memory than the node allows one job";
        case MoveReason::unusable:
            return "the node is unusable";
        case MoveReason::kept:
            return "a lock, a policy or its machine's owner keeps it at home";
        case MoveReason::no_forecast:
            return "its program was not known to compute for long";
        case MoveReason::link_full:
            return "home's link is full";
        case MoveReason::home_busy:
            return "home's CPUs are busy with the calls of other guests";
        case MoveReason::many_bytes:
            return "it does too much I/O for the link";
        case MoveReason::no_node:
            return "no node had a CPU for it";
        case MoveReason::avoided:
            return "its last move to this node failed";
        case MoveReason::no_memory:
            return "there is too little free memory for it";
        case MoveReason::in_use:
            return "the node's own users need its CPUs";
        case MoveReason::idle:
            return "it mostly waits";
        case MoveReason::io_bound:
            return "it does too much I/O to run away from home";
        case MoveReason::not_overloaded:
            return "it has all the CPU time that it needs";
        case MoveReason::no_gain:
            return "it would run no faster there";
        case MoveReason::too_costly:
            return "the gain is less than the cost of the move";
        case MoveReason::resident:
            return "it has moved only a moment ago";
    }
    return {};
}

}  // namespace omx
