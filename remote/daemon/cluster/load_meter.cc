#include "remote/daemon/cluster/load_meter.h"

#include <algorithm>
#include <sstream>

#include "loader/os/cpu_usage.h"
#include "loader/os/scheduling.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/time_units.h"
#include "remote/daemon/admin/guest_list.h"

namespace omx {
namespace {

// Below this share of busy CPUs nothing waits, and busy time is the load.
constexpr float kSaturated = 0.8F;
// A difference between two counts is noise up to this share of the guests.
constexpr float kCountingError = 0.15F;
constexpr float kFewPerCpu = 8, kLeastSpeed = 0.01F;
// Looking at every thread takes long on a big machine, so it gets a fiftieth of one CPU at most.
constexpr double kRestPerScan = 50;

// Rounds of dependent arithmetic in a nanosecond. The best of several runs leaves out interrupts. Independent chains
// would run a third slower while the core's other hardware thread is busy, which a virtual machine cannot see.
// A virtual machine's CPU clock can count too little, and one such run would stay the best for good.
float measure_speed() {
    constexpr int kRuns = 8, kRounds = 100'000;
    double best = 1;
    for (int run = 0; run < kRuns; run++) {
        double start = monotonic_seconds();
        uint64_t value = 1;
        for (int round = 0; round < kRounds; round++) {
            value = (value ^ value >> 29) * 0x9e3779b97f4a7c15;
            asm volatile("" : "+r"(value));
        }
        best = std::min(best, monotonic_seconds() - start);
    }
    return static_cast<float>(std::clamp(kRounds / std::max(best * 1e9, 1.0), double{kLeastSpeed}, 100.0));
}

// Threads that are seen runnable but get no CPU time have only just woken.
bool is_notable(float others_cpu, float guests, float capacity) {
    return others_cpu * (guests + 1) > kCountingError * capacity || others_cpu > kCountingError;
}

bool is_users_runnable_thread(const std::string& text, const CpuSet& cpus) {
    constexpr int kFlags = 9;
    constexpr uint64_t kKernelThread = 0x200000;
    TaskStat stat(text);
    return is_runnable(text) && !(stat[kFlags] & kKernelThread) && cpus.contains(stat[TaskStat::last_cpu]);
}

float scan_runnable(const std::vector<HomePid>& pids, const CpuSet& cpus, const std::set<HomePid>& left_out) {
    float count = 0;
    for (auto pid : pids) {
        if (pid.value == getpid() || left_out.contains(pid)) continue;
        for (auto tid : tasks_of(pid))
            if (is_users_runnable_thread(thread_stat_text(pid, tid), cpus)) count++;
    }
    return count;
}

}  // namespace

LoadMeter::LoadMeter() : speed_(measure_speed()) {}

NodeState LoadMeter::measure(const std::vector<HomePid>& sessions, double now) {
    auto own = scheduling_of(HomeTid());
    auto cpus = own ? own->cpus : CpuSet::below(1);
    auto stat = read_proc_file("/proc/stat");
    refresh_speed(now);
    NodeState node{.load = measure_busy_cpus(stat, cpus),
                   .speed = speed_,
                   .cpus = static_cast<uint16_t>(std::max<size_t>(1, cpus.size()))};
    // Sessions and workers run only for moments, but wait long for those on a busy node. They would overstate its load.
    std::set<HomePid> helpers(sessions.begin(), sessions.end()), tree;
    for (auto session : sessions) {
        for (auto worker : children_of(session)) {
            auto guests = children_of(worker);
            std::erase_if(guests, is_helper_of_worker);
            node.guests += static_cast<uint16_t>(guests.size());
            helpers.insert(worker);
            tree.insert(guests.begin(), guests.end());
        }
    }
    auto guests = measure_guests(tree, now);
    float busy = node.load, capacity = node.cpus;
    float ours = guests.runnable;
    std::ranges::copy(children_of(HomePid(getpid())), std::inserter(helpers, helpers.end()));
    for (auto pid : helpers) ours += is_runnable(thread_stat_text(pid, HomeTid(pid.value))) ? 1 : 0;
    tree.merge(helpers);
    float others_cpu = measure_others_cpu(tree, now);
    OtherNodes::Sample foreign;
    if (is_notable(others_cpu, guests.runnable, capacity))
        foreign = other_nodes_.measure(now);
    else
        other_nodes_.skip();
    tree.insert(foreign.processes.begin(), foreign.processes.end());
    others_cpu = node.outside = std::clamp(others_cpu - foreign.cpu, 0.0F, busy);
    if (busy < kSaturated * capacity) return within_quota(node, guests.runnable, cpus, tree, foreign, now);
    float all_guests = guests.runnable + foreign.guests;
    if (is_notable(others_cpu, all_guests, capacity))
        node.outside =
            std::max(others_cpu, count_others(stat, cpus, ours + foreign.guests + foreign.helpers, tree, now));
    // In a container the guests' rivals may be invisible. The share that a few guests get still shows them.
    if (node.outside == others_cpu && guests.cpu_each > 0 && guests.runnable <= kFewPerCpu * capacity) {
        float unseen = std::min(others_cpu / guests.cpu_each, kFewPerCpu * capacity);
        if (unseen > kCountingError * all_guests) node.outside = std::max(others_cpu, unseen);
    }
    node.load = std::max(busy, all_guests + node.outside);
    return within_quota(node, guests.runnable, cpus, tree, foreign, now);
}

// Under a quota, threads wait while CPUs are idle. Those outside its cgroup count only when the other CPUs are full.
NodeState LoadMeter::within_quota(NodeState node, float guests, const CpuSet& cpus, const std::set<HomePid>& tree,
                                  const OtherNodes::Sample& foreign, double now) {
    constexpr double kQuotaLifeS = 5;
    if (now >= next_quota_) quota_ = CpuQuota::find(own_cgroups()), next_quota_ = now + kQuotaLifeS;
    float spare = quota_ ? static_cast<float>(node.cpus) - quota_->cpus : 0;
    if (!quota_ || spare <= 0) return node;
    if (double start = monotonic_seconds(); now >= next_quota_scan_) {
        auto pids = quota_->processes();
        rivals_for_quota_ = scan_runnable(pids, cpus, tree);
        std::erase_if(pids, [&](HomePid pid) { return !foreign.processes.contains(pid); });
        foreign_in_quota_ = scan_runnable(pids, cpus, {});
        next_quota_scan_ = now + kRestPerScan * (monotonic_seconds() - start);
    }
    node.cpus = static_cast<uint16_t>(std::ceil(quota_->cpus));
    node.speed = std::max(node.speed * quota_->cpus / static_cast<float>(node.cpus), kLeastSpeed);
    node.load = guests + std::max(rivals_for_quota_ + foreign_in_quota_, node.outside + foreign.guests - spare);
    node.outside = std::max(rivals_for_quota_, node.outside - spare);
    return node;
}

float LoadMeter::measure_busy_cpus(const std::string& stat, const CpuSet& cpus) {
    CpuTicks ticks;
    online_cpus_ = 0;
    std::istringstream lines(stat);
    for (std::string line; std::getline(lines, line) && line.starts_with("cpu");) {
        if (line.starts_with("cpu ")) continue;
        online_cpus_++;
        std::istringstream fields(line.substr(3));
        uint64_t number = 0, user = 0, nice = 0, system = 0, idle = 0, iowait = 0, irq = 0, softirq = 0;
        fields >> number >> user >> nice >> system >> idle >> iowait >> irq >> softirq;
        if (!cpus.contains(number)) continue;
        uint64_t busy = user + nice + system + irq + softirq;
        ticks.busy += busy;
        ticks.of_tasks += user + nice + system;
        ticks.all += busy + idle + iowait;
    }
    auto before = std::exchange(ticks_, ticks);
    if (before.all > 0 && ticks.all > before.all && ticks.busy >= before.busy) {
        float share = static_cast<float>(ticks.busy - before.busy) / static_cast<float>(ticks.all - before.all);
        busy_cpus_ = std::min(share, 1.0F) * static_cast<float>(cpus.size());
    }
    return busy_cpus_;
}

// The CPUs that other processes than the daemon's have kept busy. Interrupts and stolen time belong to no process.
float LoadMeter::measure_others_cpu(const std::set<HomePid>& tree, double now) {
    constexpr double kMinIntervalS = 0.1;
    if (now - others_measured_ < kMinIntervalS) return others_cpu_;
    auto others = static_cast<double>(ticks_.of_tasks) - static_cast<double>(ticks_with_children(HomePid(getpid())));
    for (auto pid : tree) others -= static_cast<double>(ticks_with_children(pid));
    double used_s = ticks_in_seconds(others - std::exchange(others_ticks_, others));
    double since = std::exchange(others_measured_, now);
    others_cpu_ = since > 0 ? static_cast<float>(std::max(0.0, used_s / (now - since))) : 0;
    return others_cpu_;
}

float LoadMeter::count_others(const std::string& stat, const CpuSet& cpus, float guests, const std::set<HomePid>& tree,
                              double now) {
    if (cpus.size() >= online_cpus_) {
        // The kernel's count includes this daemon, and is of another moment than that of the guests.
        float others = static_cast<float>(field_number(stat, "procs_running").value_or(0)) - 1 - guests;
        if (others <= 0 || others > kCountingError * guests) return std::max(others, 0.0F);
    }
    if (now < next_scan_) return scanned_;
    double start = monotonic_seconds();
    scanned_ = scan_runnable(all_processes(), cpus, tree);
    next_scan_ = now + kRestPerScan * (monotonic_seconds() - start);
    return scanned_;
}

LoadMeter::Guests LoadMeter::measure_guests(const std::set<HomePid>& tree, double now) {
    constexpr double kMinIntervalS = 0.1;
    Guests guests;
    std::map<HomeTid, double> running_s;
    double used_s = 0, steady = 0;
    for (auto pid : tree) {
        for (auto tid : tasks_of(pid)) {
            if (!is_runnable(thread_stat_text(pid, tid))) continue;
            guests.runnable++;
            auto times = thread_times(pid, tid);
            if (!times) continue;
            running_s[tid] = times->running_s;
            if (auto before = guests_running_s_.find(tid); before != guests_running_s_.end())
                used_s += times->running_s - before->second, steady++;
        }
    }
    double interval_s = now - std::exchange(guests_measured_, now);
    bool is_same_set = steady == guests.runnable && running_s.size() == guests_running_s_.size();
    if (steady > 0 && is_same_set && interval_s > kMinIntervalS)
        guests.cpu_each = static_cast<float>(used_s / steady / interval_s);
    guests_running_s_ = std::move(running_s);
    return guests;
}

// A CPU that was idle runs slowly at first, so the best figure so far is the true one. A virtual machine can be a
// quarter slower for seconds on end, so the pauses grow slowly.
void LoadMeter::refresh_speed(double now) {
    constexpr double kLongestPauseS = 60, kGrowth = 1.1;
    if (now < next_speed_) return;
    speed_ = std::max(speed_, measure_speed());
    next_speed_ = now + speed_pause_s_;
    speed_pause_s_ = std::min(kGrowth * speed_pause_s_, kLongestPauseS);
}

}  // namespace omx
