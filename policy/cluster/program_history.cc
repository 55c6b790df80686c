#include "policy/cluster/program_history.h"

#include <algorithm>

namespace omx {
namespace {

// For so long a process that has left may still count in a machine's load.
constexpr double kLagS = 2;

}  // namespace

// The median run, so that a program which is mostly short stays at home. Memory is that of the largest.
std::optional<ProgramRun> ProgramHistory::forecast(const std::string& key) const {
    auto program = programs_.find(key);
    if (program == programs_.end()) return std::nullopt;
    auto runs = program->second.runs;
    std::ranges::sort(runs, {}, &ProgramRun::cpu_s);
    auto usual = runs[(runs.size() - 1) / 2];
    usual.memory_bytes = std::ranges::max(runs, {}, &ProgramRun::memory_bytes).memory_bytes;
    return usual.cpu_s >= kMinCpuS ? std::optional(usual) : std::nullopt;
}

std::optional<ProgramRun> ProgramHistory::on_started(int32_t pid, const std::string& key, NodeId home, double now) {
    auto expected = forecast(key);
    running_[pid] = {key, home, expected.has_value(), now};
    return expected;
}

void ProgramHistory::on_moved(int32_t pid, NodeId node, double now) {
    auto found = running_.find(pid);
    if (found == running_.end()) return;
    note_departure(std::exchange(found->second.node, node), now);
    found->second.is_long = true;
}

void ProgramHistory::on_ended(const ProgramEnded& ended, double now) {
    auto entry = running_.extract(ended.pid);
    if (!entry) return;
    if (ended.run.cpu_s >= kMinCpuS) note_departure(entry.mapped().node, now);
    auto& program = programs_[entry.mapped().key];
    if (program.runs.size() == kRunsKept) program.runs.erase(program.runs.begin());
    program.runs.push_back(ended.run);
    program.used = now;
    // The first compilers of a build start before anything is known of them.
    if (program.runs.size() == 1 && ended.run.cpu_s >= kMinCpuS)
        for (auto& [pid, other] : running_) other.is_long |= other.key == entry.mapped().key;
    if (programs_.size() > kMaxPrograms)
        programs_.erase(std::ranges::min_element(programs_, {}, [](auto& each) { return each.second.used; }));
}

void ProgramHistory::note_departure(NodeId node, double now) {
    while (!departures_.empty() && departures_.front().first < now - kLagS) departures_.pop_front();
    departures_.emplace_back(now, node);
}

void ProgramHistory::forget_unless(const std::function<bool(int32_t)>& is_known, double now) {
    for (auto& [pid, run] : running_)
        if (is_known(pid)) run.known = now;
    std::erase_if(running_, [&](auto& each) { return each.second.known < now - kLagS; });
}

void ProgramHistory::correct_loads(std::span<Site> sites, int32_t pid, double now) const {
    std::map<NodeId, std::pair<float, float>> counts;
    for (const auto& [each, run] : running_)
        if (run.is_long && each != pid) counts[run.node].first++;
    for (auto [when, node] : departures_)
        if (when >= now - kLagS) counts[node].second++;
    for (auto& site : sites)
        if (auto found = counts.find(site.id); found != counts.end()) {
            auto [present, departed] = found->second;
            site.load = present + std::max(site.outside, site.load - present - departed);
        }
}

}  // namespace omx
