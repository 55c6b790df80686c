#include "supervisor/job/balancing/node_supervisors.h"

#include "supervisor/base/os/inotify.h"
#include "supervisor/base/os/self_spawn.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {

Result<SupervisorId> NodeSupervisors::start(const NodeSpec& node, bool is_listed) {
    auto member = OMX_VALUE(group_.add_member());
    MemberOrder order{.options = setup_,
                      .node = node,
                      .command_line = setup_.hello.command,
                      .daemon = setup_.daemon,
                      .command = setup_.command,
                      .id = member.id,
                      .leader = member.leader,
                      .is_listed = is_listed,
                      .logs_stays = setup_.logs_stays,
                      .is_wide = setup_.rules.steering.is_wide,
                      .recover = setup_.rules.steering.recover,
                      .settings = served_settings_snapshot(),
                      .identity = setup_.identity,
                      .saves = setup_.saves,
                      .clocks = job_clocks(),
                      .inherited_files = setup_.inherited_files};
    order.options.rules = policy_.rules();
    order.options.allows_richer_cpus |= node.allows_richer_cpus;
    order.node.trusts_other_users |= trusts_other_users();
    // Only the leader writes it, but whoever has the command at its exit waits for that.
    int timeline = packed_file(setup_.timeline_file.get()) ? setup_.timeline_file.get() : -1;
    OMX_TRY(
        spawn_self(kMemberArgument, to_bytes(order),
                   std::array{setup_.messages.get(), setup_.stats_file.get(), setup_.trace_file.get(), setup_.tie.get(),
                              member.table.get(), member.door.get(), member.channel.get(), timeline}));
    return member.id;
}

std::vector<std::string> NodeSupervisors::start_listed() {
    std::vector<std::string> errors;
    for (const auto& address : setup_.more_nodes)
        if (auto started = start({.address = address, .is_named_by_user = true}, true); !started)
            errors.push_back(fmt::format("node {}: {}", address, started.error().what));
    return errors;
}

std::optional<SupervisorId> NodeSupervisors::ready_for(const NodeSpec& node, Newcomer newcomer) {
    constexpr double kRetryS = 30;
    auto rows = group_.rows();
    std::erase_if(further_, [&](const auto& each) {
        return rows[each.first].state == SupervisorRow::State::free &&
               monotonic_seconds() - each.second.since > kRetryS;
    });
    std::vector<LinkLoad> links;
    for (SupervisorId id = 0; id < rows.size(); id++) {
        const auto& row = rows[id];
        if (row.state == SupervisorRow::State::open && row.leads_to(node.address) &&
            (row.allows_richer_cpus || !node.allows_richer_cpus))
            links.push_back({id, row.cpus, row.guests + row.arriving, row.busy});
    }
    std::ranges::stable_partition(links, [this](const auto& link) { return !further_.contains(link.id); });
    if (newcomer != Newcomer::relative && needs_further_link(links)) add_link(node);
    return choose_link(links, newcomer);
}

// Each link takes inotify instances, and the first links to other nodes need theirs more.
void NodeSupervisors::add_link(const NodeSpec& node) {
    constexpr uint64_t kInstancesPerLink = 8;
    auto is_starting_or_failed = [&](const auto& each) {
        return each.second.address == node.address && group_.rows()[each.first].state != SupervisorRow::State::open;
    };
    if (std::ranges::any_of(further_, is_starting_or_failed)) return;
    auto ticket = Allowance("further-links", InotifyLimits::of_user().instances / kInstancesPerLink).take();
    if (!ticket) return;
    if (auto id = start(node, false)) further_[*id] = {node.address, monotonic_seconds(), std::move(*ticket)};
}

void NodeSupervisors::on_find(SupervisorId from, const FindNode& find) {
    const auto& node = find.node;
    if (auto ready = ready_for(node, find.newcomer)) return group_.send(from, NodeFound{find.request, *ready});
    auto is_on_its_way = [&](const auto& each) {
        const auto& other = each.second.node;
        return other.address == node.address && (other.allows_richer_cpus || !node.allows_richer_cpus);
    };
    auto waiting = std::ranges::find_if(starting_, is_on_its_way);
    auto id = waiting == starting_.end() ? start(node, false) : waiting->first;
    if (!id) return group_.send(from, NodeFound{.request = find.request, .error = id.error().what});
    starting_.try_emplace(*id, node, monotonic_seconds()).first->second.requests.emplace_back(from, find.request);
}

void NodeSupervisors::on_started(SupervisorId id, const Started& started) {
    auto entry = starting_.extract(id);
    if (!entry) return;
    auto& [node, since, requests] = entry.mapped();
    if (started.error.empty())
        failures_.erase(node.address);
    else if (!node.is_named_by_user)
        bar(node.address);
    for (auto [from, request] : requests)
        group_.send(from, NodeFound{request, id, started.error, started.is_nodes_fault});
}

void NodeSupervisors::bar(const std::string& address) {
    constexpr double kFirstBarS = 5;
    constexpr int kMaxDoublings = 7;
    auto& failure = failures_[address];
    failure.barred_until = monotonic_seconds() + std::ldexp(kFirstBarS, std::min(failure.in_a_row++, kMaxDoublings));
}

bool NodeSupervisors::open_link(const NodeSpec& node, double now) {
    if (std::ranges::count(barred(now), node.address)) return false;
    if (std::ranges::any_of(starting_, [&](const auto& each) { return each.second.node.address == node.address; }))
        return true;
    auto id = start(node, false);
    id ? void(starting_.try_emplace(*id, node, now)) : bar(node.address);
    return id.has_value();
}

std::vector<std::string> NodeSupervisors::barred(double now) const {
    constexpr double kSlowLinkS = 2;
    std::vector<std::string> all;
    for (const auto& row : group_.rows())
        if (row.is_running() && row.paused_until > now) all.push_back(row.numeric_address.get());
    for (const auto& [address, failure] : failures_)
        if (failure.barred_until > now) all.push_back(address);
    for (const auto& [id, starting] : starting_)
        if (now - starting.since > kSlowLinkS) all.push_back(starting.node.address);
    return all;
}

}  // namespace omx
