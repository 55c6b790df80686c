#include "policy/cluster/snapshot.h"
#include "policy/cluster/usher.h"

#include <algorithm>

namespace omx {
namespace {

constexpr double kReportValidS = 5;
// After a failure and its back-off, the other nodes get their turn first.
constexpr double kAvoidS = 2;
// Most processes end sooner, and start-up says little about what a program does afterwards.
constexpr float kMinAgeS = 0.8F, kLifeOfCpuBoundS = 60;
// A process that makes fewer calls than this and uses no CPU is asleep.
constexpr float kMinCallsPerS = 50, kMinCpu = 1e-3F;

std::string why_held(const ProcessRecord& record, double now) {
    if (record.moving || record.report.in_transit) return "it is moving";
    if (!record.client || now - record.reported > kReportValidS) return "its supervisor does not report";
    // A process that is away can still be evicted, so a setback there only makes it stay for longer.
    if (record.blocked_until > now && !record.is_away())
        return fmt::format("{}; it is considered again in {:.0f} s", record.blocked_reason, record.blocked_until - now);
    return {};
}

float demand_of(const ProcessRecord& record, const Site& site) {
    const auto& usage = record.report.usage;
    if (!record.is_away()) return usage.demand;
    return std::min(static_cast<float>(record.report.threads), std::max(usage.demand, usage.cpu / share_of(site)));
}

void add(MigrationGroup& group, const ProcessRecord& record, const Site& site, double now) {
    const auto& report = record.report;
    auto& work = group.workload;
    group.usage.demand += demand_of(record, site);
    for (auto field : {&ProcessUsage::cpu, &ProcessUsage::user_cpu, &ProcessUsage::calls, &ProcessUsage::bytes})
        group.usage.*field += report.usage.*field;
    work.memory_bytes += std::max(report.memory_bytes, report.rules.expected_bytes);
    if (record.detail.shared_bytes > work.shared_bytes)
        work.lineage = record.detail.lineage, work.shared_bytes = record.detail.shared_bytes;
    merge_rules(work.rules, report.rules);
    work.growth += std::max(0.0F, record.growth);
    work.is_evicted |= report.is_evicted;
    work.is_hard_to_protect |= record.detail.is_hard_to_protect;
    work.allows_richer_cpus = report.allows_richer_cpus;
    work.suspects.insert(work.suspects.end(), report.suspects.begin(), report.suspects.end());
    work.domain = record.domain;
    if (record.fled) work.fled = record.fled;
    work.remaining_s = std::max(work.remaining_s, report.busy_s);
    work.resident |= std::max(record.resident_until, record.blocked_until) > now;
    work.reserved_bytes += record.reserved_bytes;
    work.lost_s -= record.account.balance_s();
    if (record.avoided && now < record.blocked_until + kAvoidS) work.avoided = record.avoided;
    if (group.held.empty()) group.held = why_held(record, now);
}

std::string why_held_by_order(const Workload& work, const Site& site) {
    if (work.is_evicted) return {};
    if (work.rules.locked) return "it is locked; `omxsup unlock PID` lets it move";
    if (site.keeps_processes) return "the owner of that machine wants no process moved away (`omxsup ctl status`)";
    return work.rules.stays;
}

// Those that are away come first. One that has outgrown its budget there is recalled.
void count_budgets(Snapshot& snapshot) {
    auto counts = [](auto& group) { return group.workload.site != kHomeSite || group.members.front()->moving; };
    for (auto& group : snapshot.groups)
        if (counts(group) && !snapshot.budgets.take(group.shares())) group.workload.recalled = true;
    for (auto& group : snapshot.groups)
        if (!counts(group) && group.held.empty() && !snapshot.budgets.fits(group.shares()))
            group.held = kOverAwayBudget;
}

// Such traffic is a part of the measured calls and bytes, unless the process is with its files already.
void add_data(MigrationGroup& group, std::span<const Site> sites, double now) {
    constexpr float kMinBytesPerS = 4e6F;
    auto& work = group.workload;
    float measured = 0;
    for (const auto* record : group.members)
        for (const auto& [name, rate] : record->data) {
            if (now > record->data_until || rate < kMinBytesPerS) continue;
            auto holder =
                std::ranges::find_if(sites, [&name](const Site& site) { return site.fit && site.fit->name == name; });
            if (holder == sites.end()) continue;
            work.data.emplace_back(holder - sites.begin(), rate / std::max(group.usage.cpu, kMinCpu));
            work.remaining_s = std::max(work.remaining_s, static_cast<float>(now - record->data_since));
            if (work.data.back().first != work.site) measured += rate;
        }
    if (!work.data.empty()) work.lost_s = 0;  // Its files decide.
    float rest = measured > 0 ? 1 - measured / std::max(measured, group.usage.bytes) : 1;
    work.calls_per_cpu_s *= rest;
    work.bytes_per_cpu_s *= rest;
}

void complete(MigrationGroup& group, std::span<const Site> sites, const ClusterView& view, double now) {
    auto& first = *group.members.front();
    auto& work = group.workload;
    if (first.is_away() && !view.site_of(first.node)) first.node = view.node_at(first.report.node);
    auto site = first.is_away() ? view.site_of(first.node) : kHomeSite;
    work.site = site.value_or(kHomeSite);
    for (auto* record : group.members) {
        if (work.site != kHomeSite) record->account.settle(sites[kHomeSite], sites[work.site]);
        add(group, *record, sites[work.site], now);
    }
    work.demand = group.usage.demand;
    // A guest's calls count in its account instead.
    if (!first.is_away() && (group.usage.cpu >= kMinCpu || group.usage.calls >= kMinCallsPerS)) {
        float cpu = std::max(group.usage.cpu, kMinCpu);
        work.calls_per_cpu_s = group.usage.calls / cpu;
        work.bytes_per_cpu_s = group.usage.bytes / cpu;
    }
    add_data(group, sites, now);
    if (work.rules.bound == Bound::cpu) work.remaining_s = std::max(work.remaining_s, kLifeOfCpuBoundS);
    if (auto order = why_held_by_order(work, sites[work.site]); !order.empty()) group.held = order;
    if (!group.held.empty()) return;
    bool failed_to_leave_node = first.is_away() && !first.last_error.empty() && first.blocked_until > now;
    if (!site)
        group.held = "its node is not in this cluster; `omxsup migrate PID home` brings it back";
    else if (failed_to_leave_node)
        group.held = first.blocked_reason;
    else if (std::ranges::none_of(group.members, [](auto* each) { return each->report.measured; }))
        group.unknown = "its usage is being measured";
}

// A stage waits for its neighbours wherever it is, so only the work of all stages shows whether being away pays.
bool gains_by_nodes(std::span<MigrationGroup* const> stages, std::span<const Site> sites, double now) {
    // Just after a move the figures include its pause, and the next stage has yet to follow.
    constexpr float kClearGain = 1.1F, kGainAtFirst = 0.7F, kSettlesS = 2;
    bool is_settling = std::ranges::any_of(stages, [now](const MigrationGroup* stage) {
        return stage->workload.site != kHomeSite && now - stage->members.front()->arrived < kSettlesS;
    });
    const auto& home = sites[kHomeSite];
    float work = 0, heaviest = kMinCpu, rivals = home.load;
    for (const auto* stage : stages) {
        auto site = stage->workload.site;
        float own = site == kHomeSite ? stage->usage.cpu : stage->usage.user_cpu * sites[site].speed;
        work += own;
        heaviest = std::max(heaviest, own);
        if (site == kHomeSite) rivals -= stage->usage.demand;
    }
    float threads = std::max(1.0F, work / heaviest);
    float work_at_home = threads * share_of({.cpus = home.cpus, .load = threads + std::max(0.0F, rivals)});
    return work > (is_settling ? kGainAtFirst : kClearGain) * work_at_home;
}

// Stages end together, and which of them is found waiting for a CPU is chance. So they share their age and demand.
void join_stages(std::span<MigrationGroup* const> stages, std::span<const Site> sites, const ClusterView& view,
                 double now) {
    std::vector<size_t> places;
    std::map<size_t, ProcessUsage> sums;
    float remaining_s = 0;
    for (const auto* stage : stages) {
        const auto& first = *stage->members.front();
        auto site = stage->workload.site;
        places.push_back(first.moving ? view.site_of(first.heading).value_or(kHomeSite) : site);
        sums[site].cpu += stage->usage.cpu;
        sums[site].demand += stage->usage.demand;
        remaining_s = std::max(remaining_s, stage->workload.remaining_s);
    }
    auto layout = std::make_shared<PipelineLayout>(std::move(places));
    bool gains = gains_by_nodes(stages, sites, now);
    for (size_t index = 0; auto* stage : stages) {
        auto& work = stage->workload;
        work.pipeline = layout;
        work.stage = index++;
        work.remaining_s = remaining_s;
        if (const auto& sum = sums[work.site]; sum.cpu >= kMinCpu)
            work.demand = std::min(std::max(1.0F, work.demand), sum.demand * stage->usage.cpu / sum.cpu);
        if (!gains || stage->members.front()->account.is_starved()) continue;
        work.lost_s = 0;
        for (auto* record : stage->members) record->account.forgive_debt();
    }
}

void join_pipelines(Snapshot& snapshot, const ClusterView& view, double now) {
    std::vector<StagePipes> pipes(snapshot.groups.size());
    std::ranges::transform(snapshot.groups, pipes.begin(), [](auto& each) { return each.members[0]->detail.pipes; });
    for (const auto& indices : find_pipelines(pipes)) {
        std::vector<MigrationGroup*> stages(indices.size());
        std::ranges::transform(indices, stages.begin(), [&](size_t i) { return &snapshot.groups[i]; });
        join_stages(stages, snapshot.sites, view, now);
    }
}

void wait_for_age(MigrationGroup& group) {
    const auto& work = group.workload;
    if (group.held.empty() && group.unknown.empty() && work.site == kHomeSite && work.remaining_s < kMinAgeS)
        group.unknown = "it has computed for less than a second";
}

float recent_load(const MigrationGroup& group, double now) {
    constexpr double kRestS = 4;
    return static_cast<float>(std::ranges::count_if(
        group.members, [now](const ProcessRecord* each) { return !each->moving && now - each->computed < kRestS; }));
}

std::vector<MoveRow> passed_over(const Snapshot& snapshot, const Workload& work, const ClusterView& view,
                                 const Membership& membership, double now) {
    std::vector<MoveRow> rows;
    for (size_t target = 0; target < snapshot.sites.size(); target++) {
        const auto* peer = membership.find(snapshot.sites[target].id);
        if (target == work.site || (peer && !view.is_listed(*peer, now))) continue;
        auto assessment = assess(work, snapshot.sites, target);
        auto reason = peer ? view.why_unusable(*peer, now, work.allows_richer_cpus) : "";
        if (reason.empty()) reason = describe(assessment.reason);
        rows.push_back({view.name_of(snapshot.sites[target].id), reason, assessment.gain_s, assessment.cost_s});
    }
    return rows;
}

// Empty unless it should leave for memory and cannot.
std::string why_stuck(const Workload& work, std::span<const Site> sites, const std::string& place) {
    if ((!work.is_evicted && !faces_shortage(work, sites)) || place_with_room(work, sites)) return {};
    return fmt::format("{} {}, but no other machine has room for it", place,
                       work.is_evicted ? "has asked it to leave" : "is short of memory");
}

}  // namespace

std::vector<AwayBudgets::Share> MigrationGroup::shares() const {
    std::vector<AwayBudgets::Share> all;
    for (const auto* member : members)
        if (!member->report.rules.budgets.empty()) all.push_back({&member->report.rules, member->report.memory_bytes});
    return all;
}

Snapshot take_snapshot(const ClusterView& view, const MoveTracker& moves, const HomeMemory& memory,
                       ProcessHistory& history, double now) {
    bool has_consent =
        std::ranges::any_of(history.all(), [](auto& each) { return each.second.report.allows_richer_cpus; });
    Snapshot snapshot{.sites = view.sites(now, has_consent), .home_memory = memory.outlooks()};
    // A node's figures include a move only from its verdict on.
    for (const auto& [number, move] : moves.all())
        for (const auto* end : {&move.source, &move.target})
            if (auto site = end->granted ? std::nullopt : view.site_of(end->node)) {
                float sign = end->claim.arrives ? 1 : -1;
                snapshot.sites[*site].load += sign * end->claim.demand;
                snapshot.sites[*site].memory.add(sign * end->claim.memory_mib * kMib,
                                                 sign * end->claim.growth_mib_s * kMib);
            }
    std::map<std::pair<int32_t, std::string_view>, size_t> index;
    for (auto& [pid, record] : history.all()) {
        if (!record.client && !record.moving) continue;
        auto [place, is_new] = index.try_emplace({record.report.group, record.report.node}, snapshot.groups.size());
        if (is_new) snapshot.groups.emplace_back();
        snapshot.groups[place->second].members.push_back(&record);
    }
    for (auto& group : snapshot.groups) {
        complete(group, snapshot.sites, view, now);
        snapshot.sites[group.workload.site].recent_load += recent_load(group, now);
        if (group.workload.lineage) snapshot.sites[group.workload.site].families[group.workload.lineage]++;
        auto domain = snapshot.home_memory.find(group.workload.domain);
        if (domain != snapshot.home_memory.end()) group.workload.home_memory = &domain->second;
    }
    join_pipelines(snapshot, view, now);
    std::ranges::for_each(snapshot.groups, wait_for_age);
    count_budgets(snapshot);
    return snapshot;
}

HomeReason reason_at_home(const Snapshot& snapshot, int32_t pid) {
    for (const auto& group : snapshot.groups) {
        const auto& work = group.workload;
        const auto& first = *group.members.front();
        if (!std::ranges::count(group.members, pid, [](auto* each) { return each->report.pid; })) continue;
        if (work.site != kHomeSite || first.moving || first.report.in_transit || !group.unknown.empty()) break;
        if (!group.held.empty()) {
            bool has_lost = first.lost_stays > 0;
            return {pid, has_lost ? Bottleneck::calls : Bottleneck::rules,
                    first.blocked_reason.empty() ? group.held : first.blocked_reason};
        }
        Assessment best{.reason = MoveReason::no_node, .gain_s = -1};
        for (size_t node = 1; node < snapshot.sites.size(); node++)
            if (auto each = assess(work, snapshot.sites, node);
                snapshot.sites[node].usable && each.gain_s > best.gain_s)
                best = each;
        if (is_move(best.reason) || best.reason == MoveReason::resident || best.reason == MoveReason::idle) break;
        return {pid, bottleneck_of(best.reason, snapshot.sites), std::string(describe(best.reason))};
    }
    return {pid};
}

Explanation explain(const Snapshot& snapshot, const ClusterView& view, const Membership& membership, int32_t pid,
                    double now) {
    for (const auto& group : snapshot.groups) {
        auto found = std::ranges::find(group.members, pid, [](auto* each) { return each->report.pid; });
        if (found == group.members.end()) continue;
        const auto& record = **found;
        const auto& work = group.workload;
        Explanation said{.known = true,
                         .place = record.is_away() ? record.report.node : "home",
                         .reason = group.held,
                         .usage = group.usage,
                         .memory_bytes = work.memory_bytes,
                         .last = record.last_decision,
                         .last_error = record.last_error,
                         .last_age_s = static_cast<float>(now - record.decided),
                         .passed_over = passed_over(snapshot, work, view, membership, now)};
        if (work.site != kHomeSite) said.place = view.name_of(snapshot.sites[work.site].id);
        for (const auto* member : group.members)
            if (member != &record) said.group.push_back(member->report.pid);
        if (said.reason.empty()) said.reason = why_stuck(work, snapshot.sites, said.place);
        if (said.reason.empty()) said.reason = group.unknown;
        auto best = std::ranges::max_element(said.passed_over, {}, &MoveRow::gain_s);
        if (said.reason.empty())
            said.reason = best == said.passed_over.end()
                              ? "the cluster has no other node"
                              : fmt::format("the best other place is {}, and {}", best->node, best->reason);
        return said;
    }
    return {};
}

}  // namespace omx
