#include "supervisor/job/summary/job_summary.h"

#include <fmt/ranges.h>
#include <span>
#include <utility>

#include <algorithm>

namespace omx {
namespace {

std::vector<std::pair<std::string, double>> greatest_first(const std::map<std::string, double>& amounts) {
    std::vector<std::pair<std::string, double>> all(amounts.begin(), amounts.end());
    std::ranges::stable_sort(all, std::greater(), [](auto& each) { return each.second; });
    return all;
}

std::string_view advice_for(Bottleneck bottleneck) {
    switch (bottleneck) {
        case Bottleneck::processes:
            return "too few processes; run more at once, for example with --wide and -j$(nproc)";
        case Bottleneck::cpus:
            return "the cluster's CPUs; add machines, or see in `omxsup nodes` which are busy or unusable";
        case Bottleneck::link:
            return "home's link; keep the data on the nodes (`omxsup mount`), or start the job where the link is "
                   "faster";
        case Bottleneck::home_cpu:
            return "home's CPU, which serves all calls; use fewer and longer tasks, or a home with more CPUs";
        case Bottleneck::memory:
            return "memory; use smaller tasks, or machines with more of it";
        case Bottleneck::calls:
            return "system calls, which go to home; work in larger blocks, and see in --stats which calls they are";
        case Bottleneck::short_tasks:
            return "tasks too short to move; give each more work, for example with xargs -n";
        case Bottleneck::rules:
            return "processes that may not or cannot leave; `omxsup why PID` tells the reason for each";
        default:
            return {};
    }
}

template <class Key>
struct Amount {
    Key key{};
    float value = 0;
};

struct Totals {
    std::vector<Amount<std::string>> cpu_s_by_node, cpu_s_by_reason, cpus_by_node;
    std::vector<Amount<Bottleneck>> cpu_s_by_bottleneck, wait_s;
    float calls_s = 0;
};

template <class Key>
std::vector<Amount<Key>> as_amounts(const std::map<Key, double>& all) {
    std::vector<Amount<Key>> amounts;
    amounts.reserve(all.size());
    for (const auto& [key, value] : all) amounts.push_back({key, static_cast<float>(value)});
    return amounts;
}

}  // namespace

std::string as_duration(double seconds) {
    constexpr int64_t kMinute = 60, kHour = 3600;
    auto whole = std::llround(seconds);
    if (whole >= kHour) return fmt::format("{} h {:02} min", whole / kHour, whole % kHour / kMinute);
    if (whole >= 2 * kMinute) return fmt::format("{} min {:02} s", whole / kMinute, whole % kMinute);
    return fmt::format("{:.{}f} s", seconds, seconds < 1 ? 2 : 1);
}

void JobSummary::add(const Stay& stay) {
    cpu_s_by_node_[stay.node] += stay.cpu_s;
    constexpr double kCallS = 200e-6;
    calls_s_ += static_cast<double>(stay.calls) * kCallS;
    if (!stay.node.empty()) cpus_by_node_[stay.node] = stay.node_cpus;
    if (stay.node.empty()) {
        if (stay.bottleneck != Bottleneck::unknown) cpu_s_by_bottleneck_[stay.bottleneck] += stay.cpu_s;
        cpu_s_by_reason_[stay.reason] += stay.cpu_s;
        if (cpu_s_by_reason_.size() > kMaxReasons)
            cpu_s_by_reason_.erase(
                std::ranges::min_element(cpu_s_by_reason_, {}, [](auto& each) { return each.second; }));
    }
    if (keeps_stays_) cpu_history_.add(stay);
    if (stays_.size() == kMaxStays) has_all_stays_ = false, stays_ = std::vector<Stay>();
    if (has_all_stays_) stays_.push_back(stay);
}

double JobSummary::cpus_of(const std::string& node) const {
    auto found = cpus_by_node_.find(node);
    return found == cpus_by_node_.end() ? 0 : found->second;
}

// What tasks have waited for tells more than why others were at home.
Bottleneck JobSummary::bottleneck(double elapsed_s) const {
    constexpr double kTellingShare = 0.25;
    double cpu_s = 0, cpus = 0;
    for (const auto& [node, count] : cpus_by_node_) {
        cpu_s += cpu_s_by_node_.at(node);
        cpus += count;
    }
    const bool are_nodes_full = cpu_s > (1 - kTellingShare) * cpus * elapsed_s;
    for (const auto* amounts : {&wait_s_, &cpu_s_by_bottleneck_}) {
        auto most = std::ranges::max_element(*amounts, {}, [](auto& each) { return each.second; });
        if (most == amounts->end() || most->second < kTellingShare * elapsed_s) continue;
        // Either other nodes were idle, or a CPU was free only for a moment between two tasks.
        if (most->first == Bottleneck::processes && are_nodes_full) return Bottleneck::unknown;
        // A stay has one reason for all its time, although the nodes may have been full only for a part of it.
        const bool has_spare_nodes = amounts == &cpu_s_by_bottleneck_ && cpus > 0 && !are_nodes_full;
        if (most->first == Bottleneck::cpus && has_spare_nodes) return Bottleneck::unknown;
        if (most->first != Bottleneck::unknown) return most->first;
    }
    if (calls_s_ > std::max(cpu_s / 2, kTellingShare * elapsed_s)) return Bottleneck::calls;
    return are_nodes_full ? Bottleneck::cpus : Bottleneck::unknown;
}

std::vector<std::string> JobSummary::lines(double now) const {
    constexpr size_t kNamedNodes = 6;
    double cpu_s = 0, elapsed_s = std::max(now - began_, 1e-3);
    for (const auto& [node, used] : cpu_s_by_node_) cpu_s += used;
    auto percent = [&](double part) { return fmt::format("{:.0f} %", 100 * part / std::max(cpu_s, 1e-9)); };
    auto machines = greatest_first(cpu_s_by_node_);
    std::vector<std::string> shares;
    for (const auto& [node, used] : std::span(machines).first(std::min(machines.size(), kNamedNodes)))
        shares.push_back(fmt::format("{} {}", node.empty() ? "home" : node, percent(used)));
    if (machines.size() > kNamedNodes) shares.push_back(fmt::format("and {} more", machines.size() - kNamedNodes));
    std::vector lines{
        fmt::format("{} of CPU time in {}, which is {:.1f} CPUs on average", as_duration(cpu_s), as_duration(elapsed_s),
                    cpu_s / elapsed_s),
        fmt::format("{} machine{}: {}", machines.size(), machines.size() == 1 ? "" : "s", fmt::join(shares, ", "))};
    if (auto reasons = greatest_first(cpu_s_by_reason_); !reasons.empty() && reasons.front().second >= cpu_s / 200)
        lines.push_back(fmt::format("main reason for work at home ({} of the job): {}", percent(reasons.front().second),
                                    reasons.front().first));
    if (const auto advice = advice_for(bottleneck(elapsed_s)); !advice.empty())
        lines.push_back(fmt::format("bottleneck: {}", advice));
    return lines;
}

Bytes JobSummary::totals() const {
    return to_bytes(Totals{as_amounts(cpu_s_by_node_), as_amounts(cpu_s_by_reason_), as_amounts(cpus_by_node_),
                           as_amounts(cpu_s_by_bottleneck_), as_amounts(wait_s_), static_cast<float>(calls_s_)});
}

void JobSummary::add_totals(View bytes) {
    auto other = from_bytes<Totals>(bytes).value_or(Totals());
    for (const auto& [node, cpu_s] : other.cpu_s_by_node) cpu_s_by_node_[node] += cpu_s;
    for (const auto& [reason, cpu_s] : other.cpu_s_by_reason) cpu_s_by_reason_[reason] += cpu_s;
    for (const auto& [what, cpu_s] : other.cpu_s_by_bottleneck) cpu_s_by_bottleneck_[what] += cpu_s;
    for (const auto& [what, seconds] : other.wait_s) wait_s_[what] += seconds;
    for (const auto& [node, cpus] : other.cpus_by_node)
        if (cpu_s_by_node_.contains(node)) cpus_by_node_[node] = cpus;
    calls_s_ += other.calls_s;
}

}  // namespace omx
