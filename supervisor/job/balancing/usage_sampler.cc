#include "supervisor/job/balancing/usage_sampler.h"

#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "loader/pages/family.h"
#include "loader/tracing/asleep.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "protocol/base/time_units.h"
#include "supervisor/checkpoints/pages/locked_pages.h"
#include "supervisor/checkpoints/pages/secrecy.h"

namespace omx {
namespace {

constexpr int kThreadsField = 20;
constexpr double kMinIntervalS = 0.2;
constexpr float kBusy = 0.1F, kBigBytes = 32.0F * (1 << 20);

double age_of(const TaskStat& stat) {
    return as_seconds(read_clock(CLOCK_BOOTTIME)) - ticks_in_seconds(stat[TaskStat::began]);
}

}  // namespace

void UsageSampler::update(std::vector<BalancedProcess> processes, uint64_t call_bytes, double now) {
    std::map<HomePid, Entry> entries;
    uint64_t calls = 0;
    for (auto& process : processes) {
        auto known = entries_.extract(process.pid);
        auto& entry = entries[process.pid] = known ? std::move(known.mapped()) : Entry();
        bool has_moved = process.node != entry.process.node || process.moves != entry.process.moves;
        if (has_moved || process.in_transit) entry.last.reset(), entry.report.measured = false;
        if (process.program != entry.process.program) entry.secrets = {};
        calls += process.calls;
        entry.process = std::move(process);
        if (!entry.report.started) entry.report.started = TaskStat(entry.process.pid)[TaskStat::began];
        if (entry.process.node.empty() && !entry.process.in_transit) sample_at_home(entry, now);
        if (processes.size() > 1 || !entry.process.node.empty() || entry.kinship.lineage) sample_kinship(entry, now);
    }
    entries_ = std::move(entries);
    // Bytes are counted for the job, so each call gets the average.
    if (calls > calls_)
        bytes_per_call_ = static_cast<float>(call_bytes - call_bytes_) / static_cast<float>(calls - calls_);
    calls_ = calls;
    call_bytes_ = call_bytes;
}

// For a guest this finds what its deputy has kept.
void UsageSampler::sample_kinship(Entry& entry, double now) {
    constexpr double kAgainS = 2;
    if (entry.process.in_transit || now < entry.kinship.next_look) return;
    auto pid = entry.process.pid;
    auto bytes = entry.report.memory_bytes < kBigBytes ? 0 : estimate_shared_bytes(pid);
    entry.kinship = {bytes ? lineage_of(pid) : 0, static_cast<float>(bytes), now + kAgainS};
}

// Only a candidate for a move is asked whether it is dumpable, and rarely, because that can cost a fork.
void UsageSampler::sample_secrets(Entry& entry, uint64_t locked_kib, double now) {
    constexpr double kAgainS = 30;
    auto& secrets = entry.secrets;
    secrets.locks_much = locked_kib > LockedPages::kMostBytes / 1024;
    if (entry.report.usage.demand <= kBusy || now < secrets.next_look) return;
    HomeTid tid(entry.process.pid.value);
    secrets.is_dumpable = find_unless_locked(tid, [tid] { return check_dumpable(tid).has_value(); }).value_or(true);
    secrets.next_look = now + kAgainS;
}

// It matters only for a task that holds memory. One that keeps waking polls for something.
bool UsageSampler::awaits_clock(const Entry& entry, Counters& last) {
    constexpr float kSmallBytes = 2 << 20;
    auto pid = entry.process.pid;
    if (!entry.process.task.value || entry.report.memory_bytes < kSmallBytes) return false;
    auto sleeps = static_cast<double>(TaskStatus(pid).number("voluntary_ctxt_switches").value_or(0));
    if (std::exchange(last.sleeps, sleeps) != sleeps) return false;
    constexpr std::array kSleeps{SYS_nanosleep, SYS_clock_nanosleep, SYS_restart_syscall};
    return entry.detail.awaits_clock || std::ranges::count(kSleeps, blocked_call(HomeTid(pid.value)).nr) > 0;
}

void UsageSampler::sample_at_home(Entry& entry, double now) {
    auto pid = entry.process.pid;
    auto text = read_unless_locked(HomeTid(pid.value), "stat");
    if (text.empty()) return entry.last.reset(), void(entry.report.measured = false);
    TaskStat stat(text);
    auto& report = entry.report;
    Counters counters{.time = now,
                      .user_s = ticks_in_seconds(stat[TaskStat::user]),
                      .system_s = ticks_in_seconds(stat[TaskStat::system]),
                      .faults = static_cast<double>(stat[TaskStat::minor_faults])};
    auto& last = entry.last;
    if (last && !is_runnable(text) && counters.user_s == last->user_s && counters.system_s == last->system_s &&
        counters.faults == last->faults) {
        last->time = now;  // Most processes sleep, and cost one read.
        report.usage = {};
        report.measured = true;
        entry.detail = {.awaits_clock = awaits_clock(entry, *last), .is_stopped = text.contains(") t ")};
        return;
    }
    entry.detail = {};
    for (auto tid : tasks_of(pid)) {
        auto times = thread_times(pid, tid).value_or(ThreadTimes());
        counters.running_s += times.running_s;
        counters.runnable_s += times.running_s + times.waiting_s;
    }
    const auto& io = counters.io = IoCounters::of(pid);
    if (last)
        counters.calls = last->calls + round_trips_for(pid, io.reads - last->io.reads, io.writes - last->io.writes);
    counters.bytes = io.bytes;
    TaskStatus status(pid);
    counters.sleeps = static_cast<double>(status.number("voluntary_ctxt_switches").value_or(0));
    report.threads = static_cast<uint32_t>(std::max<uint64_t>(1, stat[kThreadsField]));
    report.memory_bytes =
        static_cast<float>(status.number("RssAnon").value_or(0) + status.number("RssShmem").value_or(0)) * 1024;
    report.busy_s = static_cast<float>(std::min(age_of(stat), std::max(counters.runnable_s, counters.user_s)));
    report.measured = last && now - last->time >= kMinIntervalS;
    if (last && report.measured) {
        report.usage = usage_at_home(*last, counters);
        // Waiting is counted only when it ends, which is rare on a long run queue. Never having slept is exact.
        if (is_runnable(text) && counters.sleeps == last->sleeps)
            report.usage.demand = std::max(report.usage.demand, 1.0F);
        report.usage.demand = std::min(report.usage.demand, static_cast<float>(report.threads));
    }
    last = counters;
    sample_secrets(entry, status.number("VmLck").value_or(0), now);
}

ProcessUsage UsageSampler::usage_at_home(const Counters& from, const Counters& to) {
    double user_s = to.user_s - from.user_s, system_s = to.system_s - from.system_s, ticked_s = user_s + system_s;
    // The threads' exact times miss those that have ended. The process's are whole, but come in ticks.
    double cpu_s = std::max(to.running_s - from.running_s, ticked_s - ticks_in_seconds(2));
    auto rate = [interval_s = to.time - from.time](double amount) { return static_cast<float>(amount / interval_s); };
    return {.demand = rate(std::max(cpu_s, to.runnable_s - from.runnable_s)),
            .cpu = rate(cpu_s),
            .user_cpu = rate(ticked_s > 0 ? cpu_s * user_s / ticked_s : cpu_s),
            .calls = rate(std::max(to.calls - from.calls,
                                   calls_in(system_s - ticks_in_seconds(1), ticked_s, to.faults - from.faults))),
            .bytes = rate(to.bytes - from.bytes)};
}

void UsageSampler::on_remote_stat(HomePid pid, std::string_view text, double now, uint32_t traps) {
    auto found = entries_.find(pid);
    if (found == entries_.end() || found->second.process.node.empty() || text.empty()) return;
    auto& report = found->second.report;
    TaskStat stat{std::string(text)};
    report.threads = static_cast<uint32_t>(std::max<uint64_t>(1, stat[kThreadsField]));
    report.memory_bytes = static_cast<float>(stat[TaskStat::resident]) * static_cast<float>(sysconf(_SC_PAGESIZE));
    sample_remote(found->second, {.time = now,
                                  .user_s = ticks_in_seconds(stat[TaskStat::user]),
                                  .system_s = ticks_in_seconds(stat[TaskStat::system]),
                                  .traps = traps,
                                  .is_asleep = !is_runnable(text)});
}

bool UsageSampler::was_asleep(HomePid pid) const {
    const auto& last = entries_.at(pid).last;
    return last && last->is_asleep;
}

void UsageSampler::on_remote_idle(HomePid pid, double now) {
    auto& entry = entries_.at(pid);
    auto counters = present(entry.last);
    counters.time = now;
    sample_remote(entry, counters);
}

void UsageSampler::sample_remote(Entry& entry, Counters counters) const {
    auto& [process, last, report, detail, shared, is_grouped, kinship, secrets] = entry;
    const double now = counters.time;
    counters.calls = static_cast<double>(process.calls);
    counters.link_s = process.link_s;
    counters.descendants = process.descendants;
    if (last && now - last->time < kMinIntervalS) {
        last->is_asleep = false;  // The next sample must not take these counters for the present ones.
        return;
    }
    report.measured = last && !process.in_transit;
    if (last) {
        auto rate = [&](double amount) { return static_cast<float>(amount / (now - last->time)); };
        float user = rate(counters.user_s - last->user_s), cpu = user + rate(counters.system_s - last->system_s);
        float calls = rate(counters.calls - last->calls);
        report.usage = {std::max(cpu, counters.is_asleep ? 0.0F : 1.0F), cpu, user, calls, calls * bytes_per_call_};
        detail = {.link_share = rate(counters.link_s - last->link_s),
                  .traps = rate(std::max(0, static_cast<int32_t>(counters.traps - last->traps))),
                  .childrens_cpu = rate(process.descendants.cpu_s - last->descendants.cpu_s),
                  .childrens_calls = rate(process.descendants.calls - last->descendants.calls),
                  .awaits_clock = cpu == 0 && calls == 0 && !process.is_in_call};
    }
    last = counters;
}

void UsageSampler::on_remote_maps(HomePid pid, std::string_view text) {
    auto maps = parse_maps(text);
    auto found = entries_.find(pid);
    if (found == entries_.end() || !maps) return;
    // The node gives anonymous memory no identity. It is inherited, so those that share it have it at one address.
    for (auto& mapping : *maps)
        if (mapping.inode == 0) mapping.inode = mapping.start;
    found->second.shared = shared_among(*maps);
}

bool UsageSampler::take_regrouping_turn(double now) {
    constexpr double kAgainS = 3;
    auto is_due = [&](auto& each) {
        const auto& report = each.second.report;
        return each.second.is_grouped ? report.usage.demand > kBusy && now >= next_regrouping_
                                      : report.usage.demand > kBusy || report.memory_bytes > kBigBytes;
    };
    if (entries_.size() < 2 || std::ranges::none_of(entries_, is_due)) return false;
    next_regrouping_ = now + kAgainS;
    for (auto& [pid, entry] : entries_) {
        entry.is_grouped = true;
        if (entry.process.node.empty()) entry.shared = shared_among(maps_of(pid));
    }
    return true;
}

// Maps each process that shares memory to the first of its group.
std::map<HomePid, HomePid> UsageSampler::groups(bool remote) const {
    std::set<FileId> written;
    for (const auto& [pid, entry] : entries_)
        for (const auto& mapping : entry.shared)
            if (mapping.written) written.insert(mapping.id);
    SharedMappings mappings;
    for (const auto& [pid, entry] : entries_)
        for (const auto& mapping : entry.shared)
            if (entry.process.node.empty() != remote && written.contains(mapping.id)) mappings[pid].push_back(mapping);
    drop_separable(mappings, [this](HomePid pid) { return entries_.at(pid).process.stays_with_sharers; });
    std::map<HomePid, HomePid> firsts;
    while (!mappings.empty()) {
        auto first = mappings.begin()->first;
        for (auto member : who_travels_with(first, mappings)) firsts[member] = first;
    }
    return firsts;
}

Report UsageSampler::report() const {
    auto firsts = groups(false);
    firsts.merge(groups(true));
    Report all;
    for (const auto& [pid, entry] : entries_) {
        auto& report = all.processes.emplace_back(entry.report);
        report.pid = pid.value;
        // It must not become a candidate before it is known which processes would move with it.
        report.measured &= entry.is_grouped || entries_.size() < 2 || report.usage.demand <= kBusy;
        report.group = firsts.try_emplace(pid, pid).first->second.value;
        report.program = entry.process.program;
        report.node = entry.process.node;
        report.reason = entry.process.reason;
        report.in_transit = entry.process.in_transit;
        report.is_evicted = entry.process.is_evicted;
        report.awaited_bytes = static_cast<float>(entry.process.awaited_bytes);
        report.allows_richer_cpus = entry.process.allows_richer_cpus;
        report.suspects = entry.process.suspects;
        report.rules = entry.process.rules;
    }
    return all;
}

std::vector<ProcessDetail> UsageSampler::details() const {
    std::vector<ProcessDetail> all;
    for (const auto& [pid, entry] : entries_) {
        auto& detail = all.emplace_back(entry.detail);
        detail.pid = pid.value, detail.task = entry.process.task.value, detail.is_stopped |= entry.process.is_stopped;
        detail.lineage = entry.kinship.lineage, detail.shared_bytes = entry.kinship.shared_bytes;
        detail.is_hard_to_protect =
            entry.process.was_mostly_exposed || entry.secrets.locks_much || !entry.secrets.is_dumpable;
    }
    return all;
}

std::vector<HomePid> UsageSampler::remote_processes() const {
    std::vector<HomePid> pids;
    for (const auto& [pid, entry] : entries_)
        if (!entry.process.node.empty() && !entry.process.in_transit) pids.push_back(pid);
    return pids;
}

uint64_t UsageSampler::memory_of(HomePid pid) const {
    auto found = entries_.find(pid);
    return found == entries_.end() ? 0 : static_cast<uint64_t>(found->second.report.memory_bytes);
}

}  // namespace omx
