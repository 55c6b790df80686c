#include "policy/cluster/running_tasks.h"

namespace omx {
namespace {

constexpr double kForecastCountsS = 2, kUnreportedS = 5, kSampleLagS = 0.3;
constexpr float kNotableBytes = 8 * kMib;

NodeId key_of(std::span<const Site> sites, const Site& site) { return &site == sites.data() ? 0 : site.id; }

// A process that polls for a file waits as much as one that sleeps.
bool is_active(const ProcessRecord& record) {
    constexpr float kBusyShare = 0.05F, kBusyBytesPerS = 1e6F;
    const auto& usage = record.report.usage;
    return record.moving || usage.bytes > kBusyBytesPerS ||
           (record.is_away() ? 2 * usage.cpu : usage.demand) >= kBusyShare;
}

}  // namespace

// Of a task's processes together.
struct RunningTasks::Usage {
    float demand = 0, bytes = 0;
    bool has_unmeasured = false, is_active = false, awaits_clock = false, is_stopped = false;

    void add(const ProcessRecord& record, bool is_beside_task) {
        is_active |= omx::is_active(record);
        awaits_clock |= record.detail.awaits_clock;
        is_stopped |= record.detail.is_stopped;
        if (!is_beside_task) return;
        has_unmeasured |= !record.report.measured;
        demand += record.report.measured ? record.report.usage.demand : 0;
        bytes = std::max(bytes, record.report.memory_bytes);  // As in forecasts, since forks share most of theirs.
    }
};

void RunningTasks::Task::follow(const Usage& usage, double sampled, double now) {
    // Earlier figures may be those of its wait, or of the process's former program.
    constexpr double kOwnFiguresS = 0.9;
    seen = now;
    awaits_clock = usage.awaits_clock;
    if (std::exchange(is_stopped, usage.is_stopped) && !is_stopped) active = now;
    if (usage.is_active) active = now;
    if (now - began >= kOwnFiguresS) load = std::max(usage.demand, usage.has_unmeasured && !is_parent ? 1.0F : 0.0F);
    if (usage.bytes > peak_bytes * 1.02F + kNotableBytes) grew = now, peak_bytes = usage.bytes;
    if (sampled >= next_at) shown_bytes = std::exchange(next_bytes, usage.bytes), next_at = now;
}

// A job that is not wide would not wait at all natively, so an earlier run may delay it only briefly.
bool RunningTasks::Task::has_final_size(double now) const {
    constexpr double kSteadyS = 1, kCrowding = 3;
    if (is_stated || !borrowers.empty() || now - grew < kSteadyS) return false;
    if (!is_wide) return has_slept || now - began > kSteadyS;
    return now - began > kSteadyS + kCrowding * expected_s && now - active < kSteadyS;
}

// A reservation must lapse, or a wrong forecast would block tasks that spin until their siblings have begun.
bool RunningTasks::Task::is_settled(double now) const {
    constexpr double kLearntS = 20, kStatedS = 600;
    return has_final_size(now) || now - std::max(began, grew) > (is_stated ? kStatedS : kLearntS);
}

bool RunningTasks::Task::waits_for_others(double now) const {
    constexpr double kAsleepS = 2;
    return now - active > kAsleepS && !awaits_clock && node == 0;
}

// Whether that other task keeps a reservation on the same machine alive.
bool RunningTasks::is_held_by(const Task& task, int32_t other, double now) const {
    auto found = tasks_.find(other);
    return found != tasks_.end() && found->second.node == task.node && !found->second.waits_for_others(now);
}

// A given need falls back to the task while its helpers sleep, since it may then be the one that grows.
float RunningTasks::unseen_bytes(const Task& task, double now) const {
    auto uses_loan = [&](int32_t pid) {
        return !task.is_stated || !tasks_.contains(pid) || is_held_by(task, pid, now);
    };
    if (task.has_shared || task.waits_for_others(now) || task.is_settled(now)) return 0;
    if (std::ranges::any_of(task.borrowers, uses_loan) || is_held_by(task, task.partner, now)) return 0;
    return std::max(0.0F, task.reserved_bytes - std::max(task.shown_bytes, task.common_bytes));
}

StagePipes RunningTasks::reach_of(ClientId job, StagePipes pipes) const {
    constexpr int kMostFilters = 16;
    bool has_grown = pipes.input || pipes.output;
    for (int round = 0; round < kMostFilters && std::exchange(has_grown, false); round++)
        for (const auto& [pid, task] : tasks_) {
            if (task.owner.job != job || task.had_room || !task.pipes.input || !task.pipes.output) continue;
            if (task.pipes.feeds(pipes)) pipes.input = task.pipes.input, has_grown = true;
            if (pipes.feeds(task.pipes)) pipes.output = task.pipes.output, has_grown = true;
        }
    return pipes;
}

// A pipe that several tasks have at the same end makes no pipeline, as when a whole build writes to one tee.
int32_t RunningTasks::partner_for(ClientId job, const StagePipes& pipes) const {
    if (!pipes.input && !pipes.output) return 0;
    auto reach = reach_of(job, pipes);
    int32_t before = 0, after = 0;
    bool shares_input = false, shares_output = false;
    for (const auto& [pid, task] : tasks_) {
        if (task.owner.job != job) continue;
        shares_input |= task.pipes.input == pipes.input;
        shares_output |= task.pipes.output == pipes.output;
        if (task.had_room && task.pipes.feeds(reach)) before = pid;
        if (task.had_room && reach.feeds(task.pipes)) after = pid;
    }
    return before && !shares_input ? before : shares_output ? 0 : after;
}

std::set<int32_t> RunningTasks::ancestors_of(const TaskRequest& request) const {
    std::set<int32_t> ancestors;
    auto task = tasks_.find(request.parent);
    while (task != tasks_.end() && ancestors.insert(task->first).second) task = tasks_.find(task->second.parent);
    return ancestors;
}

void RunningTasks::add(const TaskOwner& owner, const TaskRequest& request, NodeId node, const Service& service,
                       bool has_room, double now, bool has_base) {
    float shared = node == 0 || has_base ? request.shared_bytes : 0;
    tasks_[request.pid] = {.owner = owner,
                           .serial = request.serial,
                           .kind = request.kind,
                           .shape = request.shape,
                           .lineage = request.lineage,
                           .parent = request.parent,
                           .pipes = request.pipes,
                           .partner = partner_for(owner.job, request.pipes),
                           .node = node,
                           .service = service,
                           .reserved_bytes = request.usual_bytes,
                           .peak_bytes = shared,
                           .common_bytes = shared,
                           .shown_bytes = shared,
                           .next_bytes = shared,
                           .began = now,
                           .seen = now,
                           .active = now,
                           .expected_s = request.run.cpu_s,
                           .is_stated = request.is_stated,
                           .is_wide = request.is_wide,
                           .had_room = has_room,
                           .own_pipes = request.own_pipes};
}

std::shared_ptr<PipelineLayout> RunningTasks::layout_around(const StagePipes& pipes,
                                                            std::span<const Site> sites) const {
    if (!pipes.input && !pipes.output) return nullptr;
    std::shared_ptr<PipelineLayout> layout;
    for (const auto& [pid, task] : tasks_) {
        bool is_before = task.own_pipes.feeds(pipes);
        if (!is_before && !pipes.feeds(task.own_pipes)) continue;
        if (!layout) layout = std::make_shared<PipelineLayout>(std::vector(3, kHomeSite));
        if (auto site = std::ranges::find(sites, task.node, &Site::id); site != sites.end())
            layout->move(is_before ? 0 : 2, static_cast<size_t>(site - sites.begin()));
    }
    return layout;
}

RunningTasks::Task* RunningTasks::find(ClientId job, int32_t pid) {
    auto found = tasks_.find(pid);
    return found != tasks_.end() && found->second.owner.job == job ? &found->second : nullptr;
}

RunningTasks::Task* RunningTasks::task_of(const ProcessRecord& record) {
    auto found = tasks_.find(record.report.pid);
    if (found == tasks_.end()) found = tasks_.find(record.detail.task);
    return found == tasks_.end() ? nullptr : &found->second;
}

void RunningTasks::remove(ClientId job, int32_t pid) {
    if (find(job, pid)) tasks_.erase(pid);
    for (auto& [other, task] : tasks_) {
        if (task.owner.job != job) continue;
        task.borrowers.erase(pid);
        if (task.partner == pid) task.partner = 0;
    }
}

void RunningTasks::note_asleep(ClientId job, int32_t pid) {
    if (auto* task = find(job, pid)) task->load = 0, task->has_slept = true;
}

RunningTasks::Heritage RunningTasks::inherit(ClientId job, const TaskRequest& request) {
    constexpr int kGenerations = 8;
    Heritage heritage;
    auto* task = find(job, request.parent);
    if (task && !std::exchange(task->is_parent, true)) task->load = 0, heritage.has_cpu = task->expected_s > 0;
    for (int i = 0; task && task->reserved_bytes == 0 && i < kGenerations; i++) task = find(job, task->parent);
    // A small helper leaves the reservation to its parent, which may still need it.
    if (!task || task->reserved_bytes == 0 || 2 * request.usual_bytes < task->reserved_bytes) return heritage;
    heritage.has_memory = task->borrowers.empty() && task->node == 0 && task->had_room && task->is_stated &&
                          request.run.memory_bytes <= task->reserved_bytes && !task->has_shared;
    task->borrowers.insert(request.pid);
    task->has_shared |= task->borrowers.size() > 1;
    return heritage;
}

void RunningTasks::forget(ClientId job) {
    std::erase_if(tasks_, [job](const auto& each) { return each.second.owner.job == job; });
}

void RunningTasks::observe(ProcessHistory& history, std::span<const Site> sites, double now) {
    std::unordered_map<Task*, Usage> usages;
    measured_ = {};
    for (const auto& [pid, record] : history.all()) {
        if (!record.client && !record.moving) continue;
        auto* task = task_of(record);
        bool is_young = task && now - task->began < kForecastCountsS;
        if (!is_young || task->node == 0) measured_ += record.service;
        if (!task) continue;
        if (!is_young) task->service = {};
        bool is_located = !record.report.in_transit && record.is_away() == (record.node != 0);
        if (tasks_.contains(pid) && (!is_young || record.is_away()) && is_located) task->node = record.node;
        usages[task].add(record, record.is_away() == (task->node != 0));
    }
    std::unordered_map<NodeId, float> ages;
    for (const auto& site : sites) ages[key_of(sites, site)] = site.age_s;
    for (const auto& [task, usage] : usages) task->follow(usage, now - ages[task->node] - kSampleLagS, now);
    follow_memory(history, now);
    std::erase_if(tasks_, [now](const auto& each) { return now - each.second.seen > kUnreportedS; });
}

bool RunningTasks::has(const TaskRequest& request) const {
    auto found = tasks_.find(request.pid);
    return found != tasks_.end() && found->second.serial == request.serial && found->second.kind == request.kind;
}

std::optional<uint64_t> RunningTasks::kind_of(int32_t pid) const {
    auto found = tasks_.find(pid);
    return found == tasks_.end() ? std::nullopt : std::optional(found->second.kind);
}

std::map<uint32_t, size_t> RunningTasks::count_by_user() const {
    std::map<uint32_t, size_t> counts;
    for (const auto& [pid, task] : tasks_) counts[task.owner.user] += task.is_parent ? 0 : 1;
    return counts;
}

RunningTasks::Rivals RunningTasks::rivals_of(const TaskOwner& owner, const TaskRequest& request, double now) const {
    constexpr double kJustS = 1;
    auto is_sibling = [&](const Task& task) { return task.kind == request.kind && task.owner.user == owner.user; };
    Rivals rivals{.unseen_at_home = homeward_bytes_};
    if (auto partner = partner_for(owner.job, request.pipes)) rivals.pipeline_place = tasks_.at(partner).node;
    std::set<ClientId> jobs{owner.job};
    for (const auto& [pid, task] : tasks_) {
        rivals.hold_memory |= std::max(task.shown_bytes, unseen_bytes(task, now)) > kNotableBytes;
        if (task.node == 0 && task.owner.job == owner.job && (task.expected_s > 0 || is_sibling(task)))
            rivals.load_at_home += task.load, rivals.last_start = std::max(rivals.last_start, task.began);
        if (!is_sibling(task) || pid == request.parent) continue;
        rivals.siblings++;
        if (task.owner.job == owner.job && !task.is_parent) rivals.workers[task.node]++;
        rivals.sibling_bytes = std::max(rivals.sibling_bytes, task.peak_bytes);
        rivals.has_twin |= request.shape != 0 && task.shape == request.shape;
        rivals.is_size_proven |= task.has_final_size(now) && task.is_wide == request.is_wide && !request.is_stated;
        rivals.are_settled &= task.is_settled(now);
        rivals.are_growing |= task.grew > 0 && now - task.grew < kJustS;
        jobs.insert(task.owner.job);
    }
    double active = 0;
    auto ancestors = ancestors_of(request);
    auto is_waiting = [this](int32_t pid) { return !tasks_.contains(pid); };
    float usual = rivals.is_size_proven || rivals.sibling_bytes > request.run.memory_bytes ? rivals.sibling_bytes
                                                                                           : request.usual_bytes;
    for (const auto& [pid, task] : tasks_) {
        if (rivals.siblings == 0 || jobs.contains(task.owner.job))
            active = std::max(active, task.active), rivals.await_clock |= task.awaits_clock;
        bool is_peer = is_sibling(task) && task.owner.job == owner.job && !ancestors.contains(pid);
        rivals.await_clock |= is_peer && task.is_stopped;
        // A sibling whose helper is held waits for that, and the helper has to begin first.
        if (is_peer && task.parent == request.parent && std::ranges::any_of(task.borrowers, is_waiting)) active = now;
        if (task.node != 0 || task.owner.domain != owner.domain) continue;
        // A sibling may have begun before the size was known.
        bool may_grow = is_sibling(task) && !task.is_settled(now);
        bool grows_alike = may_grow && task.borrowers.empty();
        if (may_grow && task.is_stated && !ancestors.contains(pid))
            rivals.stated_at_home += task.reserved_bytes - request.shared_bytes;
        rivals.unseen_at_home += std::max(unseen_bytes(task, now), grows_alike ? usual - task.shown_bytes : 0);
    }
    rivals.idle_s = now - active;
    return rivals;
}

Service RunningTasks::service() const {
    auto sum = measured_;
    for (const auto& [pid, task] : tasks_) sum += task.service;
    return sum;
}

void RunningTasks::reserve_memory(std::span<Site> sites, double now) const {
    if (tasks_.empty()) return;
    std::unordered_map<NodeId, float> unseen;
    std::unordered_map<NodeId, std::map<uint64_t, int>> families;
    for (const auto& [pid, task] : tasks_) {
        if (task.lineage && task.node != 0) families[task.node][task.lineage] = 1;
        unseen[task.node] += unseen_bytes(task, now);
        if (task.heading) unseen[*task.heading] += unseen_bytes(task, now);
    }
    for (auto& site : sites) {
        auto found = unseen.find(key_of(sites, site));
        if (found == unseen.end()) continue;
        site.promised_bytes = found->second;
        site.families.merge(families[found->first]);
        site.memory.growth = unplanned_growth(found->first, site.memory.growth);
    }
}

float RunningTasks::unplanned_growth(NodeId node, float measured) const {
    auto found = unplanned_growth_.find(node);
    return found == unplanned_growth_.end() ? measured : std::min(measured, found->second);
}

void RunningTasks::follow_memory(ProcessHistory& history, double now) {
    constexpr double kTrendLagS = 5;
    std::set<NodeId> with_plans;
    unplanned_growth_.clear();
    homeward_bytes_ = 0;
    for (auto& [pid, record] : history.all()) {
        if (!record.client && !record.moving) continue;
        auto* task = task_of(record);
        bool is_planned = task && record.report.memory_bytes < 1.1F * task->reserved_bytes + kNotableBytes;
        if (is_planned && now - task->grew < kTrendLagS) with_plans.insert(record.node);
        unplanned_growth_[record.node] += is_planned ? 0 : std::max(0.0F, record.growth);
        bool is_task = task && tasks_.contains(pid);
        record.reserved_bytes = is_task && unseen_bytes(*task, now) > 0 ? task->reserved_bytes : 0;
        if (is_task) task->heading = record.moving ? std::optional(record.heading) : std::nullopt;
        if (record.moving && record.heading == 0)
            homeward_bytes_ += std::max(record.reserved_bytes, record.report.memory_bytes);
    }
    std::erase_if(unplanned_growth_, [&](const auto& each) { return !with_plans.contains(each.first); });
}

void RunningTasks::count_loads(std::span<Site> sites, double now) {
    constexpr double kPeakLagS = 1.5;
    if (now - peaks_since_ > 2 * kPeakLagS) peaks_.clear();
    if (now - peaks_since_ > kPeakLagS) {
        peaks_since_ = now;
        std::erase_if(peaks_, [](const auto& each) { return each.second.present == 0; });
        for (auto& [node, peak] : peaks_) peak = {.former = peak.present};
    }
    std::unordered_map<NodeId, float> loads;
    for (const auto& [pid, task] : tasks_) loads[task.node] += task.load;
    for (auto [node, load] : loads) peaks_[node].present = std::max(peaks_[node].present, load);
    for (auto& site : sites) {
        auto peak = peaks_.find(key_of(sites, site));
        float recent = peak == peaks_.end() ? 0 : std::max(peak->second.present, peak->second.former);
        site.load = std::max(site.outside, std::floor(site.load - recent + 0.25F));
        if (peak != peaks_.end()) site.load += loads[peak->first];
    }
}

}  // namespace omx
