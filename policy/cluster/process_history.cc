#include "policy/cluster/process_history.h"

#include <algorithm>

namespace omx {
namespace {

constexpr double kMinResidenceS = 5, kResidencePerTransfer = 20, kMaxBackOffS = 1800;
constexpr double kResidenceAfterShortageS = 60;
constexpr unsigned kMaxResidenceDoublings = 4;
// A report that was under way during a move still names the old place.
constexpr double kReportLagS = 1;
constexpr double kForgetProcessS = 15, kStartUpS = 2;
constexpr float kMaxSmoothedDemandOfIdle = 0.25F;

ProcessUsage smooth(const ProcessUsage& old, const ProcessUsage& now) {
    auto mean = [&](float ProcessUsage::* field) { return (old.*field + now.*field) / 2; };
    // Demand follows at once where a process starts or stops computing, because the plan counts whole threads.
    bool jumps = std::min(old.demand, now.demand) < kMaxSmoothedDemandOfIdle;
    // So does the end of a phase of I/O.
    auto falling = [&](float ProcessUsage::* field) { return 8 * now.*field < old.*field ? now.*field : mean(field); };
    return {jumps ? now.demand : mean(&ProcessUsage::demand), mean(&ProcessUsage::cpu), mean(&ProcessUsage::user_cpu),
            falling(&ProcessUsage::calls), falling(&ProcessUsage::bytes)};
}

// A node counts a process's memory in another way than home, so figures from two places say nothing about growth.
void follow_growth(ProcessRecord& record, const ProcessReport& report, double now) {
    constexpr double kGrowthLagS = 1.5;
    const auto& old = record.report;
    double interval_s = now - record.reported;
    if (report.program != old.program) record.growth = 0;
    if (!old.measured || !report.measured || report.node != old.node || interval_s <= 0) return;
    double rate = (report.memory_bytes - old.memory_bytes) / interval_s;
    record.growth += static_cast<float>((rate - record.growth) * (1 - std::exp(-interval_s / kGrowthLagS)));
}

void follow_stay(ProcessRecord& record, const ProcessReport& report, double now) {
    constexpr double kLongestIntervalS = 2;
    const auto& usage = report.usage;
    if (report.measured && std::min(usage.demand, record.report.usage.demand) > 0.9F) record.computed = now;
    if (report.node.empty() && report.in_transit) return;
    if (report.node.empty()) return record.account = {}, void(record.service = {});
    // A guest's child or next program begins on its node.
    if (report.program != record.report.program) {
        record.account = record.account.for_next_program();
        record.resident_until = std::max(record.resident_until, now + kStartUpS);
    } else if (report.measured) {
        record.account.note_usage(usage, report.threads,
                                  static_cast<float>(std::min(now - record.reported, kLongestIntervalS)));
        record.service = {usage.bytes, service_s(usage.calls, usage.bytes)};
    }
}

void take(ProcessRecord& record, ProcessReport report, double now) {
    const auto& old = record.report;
    bool same_program = report.program == old.program, same_place = report.node == old.node;
    follow_growth(record, report, now);
    follow_stay(record, report, now);
    if (!report.measured) {
        report.usage = old.usage;
        report.memory_bytes = std::max(report.memory_bytes, old.memory_bytes);
        report.measured = old.measured && same_program && same_place;
    } else if (old.measured && same_program && same_place) {
        report.usage = smooth(old.usage, report.usage);
    }
    // Only a process's age in its current program says how long it will go on.
    float busy = static_cast<float>(now - record.reported) * std::min(1.0F, report.usage.demand);
    if (!old.program.empty()) report.busy_s = same_program ? old.busy_s + busy : 0;
    if (!same_place) record.node = 0;
    if (!same_program) record.fled = 0, record.lost_stays = 0;
    record.report = std::move(report);
}

}  // namespace

void ProcessRecord::back_off(std::string reason, double base_s, double now) {
    blocked_until = now + std::min(kMaxBackOffS, std::ldexp(base_s, static_cast<int>(std::min(setbacks++, 16U))));
    blocked_reason = std::move(reason);
}

void ProcessRecord::arrive(NodeId at, std::string address, MoveReason reason, float transfer_s, double now) {
    constexpr double kLongStay = 4;  // In residence times.
    if (now - arrived > kLongStay * std::max(kMinResidenceS, resident_until - arrived))
        quick_moves = 0;
    else if (reason == MoveReason::faster)
        quick_moves = std::min(quick_moves + 1, kMaxResidenceDoublings);
    double residence_s = std::max(kMinResidenceS, kResidencePerTransfer * transfer_s);
    resident_until = now + std::ldexp(residence_s, static_cast<int>(quick_moves));
    // A placement is a guess that has cost next to nothing.
    if (reason == MoveReason::placed) resident_until = now + kReportLagS;
    arrived = now;
    node = at;
    report.node = std::move(address);
    report.measured = report.is_evicted = false;
    if (is_for_memory(reason)) resident_until = std::max(resident_until, now + kResidenceAfterShortageS);
    account = {};
}

// The pause grows fourfold, so that a process which never gains spends ever less of its time on attempts.
void ProcessRecord::close_account(float total_s, double now) {
    constexpr double kPausePerLoss = 4, kLongestPauseS = 600;
    constexpr unsigned kMaxInARow = 8;
    resident_until = now;
    quick_moves = 0;
    lost_stays = total_s < 0 ? std::min(lost_stays + 1, kMaxInARow) : 0;
    if (total_s >= 0) return;
    blocked_until = now + std::min(kLongestPauseS, -total_s * std::pow(kPausePerLoss, lost_stays));
    blocked_reason = "it was brought home because " + last_decision.reason;
}

std::vector<std::pair<ProcessRecord*, NodeId>> ProcessHistory::update(ClientId client, const Report& report,
                                                                      double now) {
    auto former = std::move(reported_by_[client]);
    std::ranges::sort(former);
    for (auto pid : former) release(client, pid);
    auto& pids = reported_by_[client] = {};
    std::vector<std::pair<ProcessRecord*, NodeId>> came_home;
    for (const auto& process : report.processes) {
        auto& record = records_[process.pid];
        if (record.report.started != process.started) record = {};
        record.client = client;
        pids.push_back(process.pid);
        bool may_be_outdated = now - record.arrived < kReportLagS && process.node != record.report.node;
        if (!record.moving && !may_be_outdated) {
            // One that was missing from the last report was pinned, so its user has moved it.
            bool is_same = process.program == record.report.program && std::ranges::binary_search(former, process.pid);
            if (record.is_away() && process.node.empty() && is_same && !process.in_transit)
                came_home.emplace_back(&record, record.node);
            take(record, process, now);
        }
        record.reported = now;
    }
    return came_home;
}

void ProcessHistory::note_details(ClientId client, const ReportDetails& details) {
    for (const auto& detail : details.processes) {
        auto* record = find(detail.pid);
        if (!record || record->client != client) continue;
        // A wrapper's child goes on with its start-up.
        const bool is_new_child = !record->detail.task && detail.task != detail.pid && record->is_away();
        if (const auto* task = is_new_child ? find(detail.task) : nullptr)
            record->account = task->account.for_next_program();
        record->detail = detail;
        record->account.note_detail(detail);
    }
}

ProcessRecord* ProcessHistory::add(const ProcessReport& process, double now) {
    auto& record = records_[process.pid];
    if (record.moving) return nullptr;
    record = {.report = process, .reported = now};
    return &record;
}

void ProcessHistory::note_traffic(const DataTraffic& traffic, double now) {
    constexpr double kValidS = 2, kIntervalS = 0.4;
    for (const auto& flow : traffic.flows)
        if (auto* record = find(flow.pid)) record->data.clear();
    for (const auto& flow : traffic.flows) {
        auto* record = find(flow.pid);
        if (!record) continue;
        if (now > record->data_until) record->data_since = now - kIntervalS;
        record->data[flow.node] += flow.bytes_per_s;
        traffic_until_ = record->data_until = now + kValidS;
    }
}

void ProcessHistory::disconnect(ClientId client) {
    auto former = reported_by_.extract(client);
    if (!former) return;
    for (auto pid : former.mapped()) release(client, pid);
}

void ProcessHistory::release(ClientId client, int32_t pid) {
    if (auto* record = find(pid); record && record->client == client) record->client = 0;
}

void ProcessHistory::forget_ended(double now) {
    std::erase_if(records_, [now](auto& each) {
        auto& record = each.second;
        return !record.client && !record.moving && now - record.reported > kForgetProcessS;
    });
}

ProcessRecord* ProcessHistory::find(int32_t pid) {
    auto found = records_.find(pid);
    return found == records_.end() ? nullptr : &found->second;
}

bool ProcessHistory::has_live_processes() const {
    return std::ranges::any_of(records_, [](auto& each) { return each.second.client != 0; });
}

float ProcessHistory::demand_at_home() const {
    float demand = 0;
    for (const auto& [pid, record] : records_)
        if ((record.client || record.moving) && !record.is_away()) demand += record.report.usage.demand;
    return demand;
}

}  // namespace omx
