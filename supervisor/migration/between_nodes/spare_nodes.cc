#include "supervisor/migration/between_nodes/spare_nodes.h"

#include <cmath>

#include "policy/memory/memory_gauge.h"
#include "policy/rules/program_rules.h"
#include "protocol/base/clocks.h"

namespace omx {
namespace {

constexpr double kListValidS = 0.5, kDaemonPatienceS = 5, kFirstBarS = 10, kFirstPatienceS = 30;
constexpr double kMeasuredWithinS = 1, kBytesPerMib = 1 << 20;
constexpr int kMostDoublings = 5;

}  // namespace

bool SpareNodes::refresh(const std::string& daemon) {
    double now = monotonic_seconds();
    if (channel_) {
        if (!nodes_ && now < asked_at_ + kDaemonPatienceS) return false;
        channel_.reset();
        if (!nodes_) asked_at_ = now;
        if (now < asked_at_ + kDaemonPatienceS) return true;
    }
    if (now < asked_at_ + kListValidS) return true;
    asked_at_ = now;
    nodes_.reset();
    auto socket = connect_to_daemon(daemon);
    if (!socket) return true;
    auto on_message = [this](const DaemonMessage& message) {
        if (const auto* list = std::get_if<NodeList>(&message.body)) nodes_ = list->nodes;
    };
    channel_.emplace(std::move(*socket), loop_, on_message, [this] { channel_.reset(); }).send({NodesQuery{}});
    return false;
}

SpareNodes::History SpareNodes::history_of(const std::string& name) const {
    auto found = histories_.find(name);
    return found == histories_.end() ? History() : found->second;
}

// With the margin that the balancer keeps in a move for memory.
double SpareNodes::spare_bytes(const NodeRow& node) const {
    auto history = history_of(node.name);
    bool is_outdated = asked_at_ - static_cast<double>(node.age_s) < history.arrived_at + kMeasuredWithinS;
    return node.free_mib * kBytesPerMib - 1.5 * reserve_of(node.total_mib * kBytesPerMib) -
           (is_outdated ? static_cast<double>(history.arrived_bytes) : 0);
}

Result<NodeRow> SpareNodes::choose(const Need& need) const {
    if (!need.rules.stays.empty()) return fail(need.rules.stays);
    if (!nodes_) return fail("this machine's daemon does not answer");
    auto rank = [&](const NodeRow& node) {
        return std::tuple(-history_of(node.name).failures,
                          matches_node(need.rules.preferred, {node.name, node.address}), node.outside < 0.5F,
                          node.load + 0.5F < static_cast<float>(node.cpus), spare_bytes(node));
    };
    const NodeRow* best = nullptr;
    std::string why = "none that it may use has room";
    for (const auto& node : *nodes_) {
        bool is_usable = node.unusable.empty() || (node.needs_consent && need.allows_richer_cpus);
        if (node.is_home || !is_usable || !allows_node(need.rules, {node.name, node.address})) continue;
        if (auto history = history_of(node.name); monotonic_seconds() < history.barred_until) {
            if (history.failures > 0) why = history.last_failure;
        } else if (spare_bytes(node) >= static_cast<double>(need.bytes) && (!best || rank(node) > rank(*best))) {
            best = &node;
        }
    }
    if (!best) return fail(why);
    return *best;
}

void SpareNodes::note_failure(const std::string& name, std::string why) {
    auto& history = histories_[name];
    history.barred_until = monotonic_seconds() + std::ldexp(kFirstBarS, history.failures);
    history.failures = std::min(history.failures + 1, kMostDoublings);
    history.last_failure = std::move(why);
}

void SpareNodes::pass_over(const std::string& name) {
    histories_[name].barred_until = monotonic_seconds() + kFirstBarS;
}

void SpareNodes::note_arrival(const std::string& name, uint64_t bytes) {
    auto& history = histories_[name];
    double now = monotonic_seconds();
    history = {.arrived_at = now,
               .arrived_bytes = bytes + (now < history.arrived_at + kFirstBarS ? history.arrived_bytes : 0)};
}

double SpareNodes::patience_with(const std::string& name) const {
    return std::ldexp(kFirstPatienceS, history_of(name).failures);
}

}  // namespace omx
