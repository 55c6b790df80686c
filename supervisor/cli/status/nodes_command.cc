#include <fmt/ranges.h>

#include <algorithm>

#include "loader/os/scheduling.h"
#include "policy/files/policy_files.h"
#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/members/cluster_admin.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/service/node_trial.h"

namespace omx {
namespace {

// One version is named once, in the heading. Several get a column.
void print_table(const std::vector<NodeRow>& nodes) {
    size_t name = 4, address = 7, version = 7;
    for (const auto& node : nodes) {
        name = std::max(name, node.name.size()), address = std::max(address, node.address.size());
        version = std::max(version, node.version.size());
    }
    auto common = nodes.empty() ? "" : nodes.front().version;
    bool is_mixed = common.empty() || std::ranges::any_of(nodes, [&](auto& node) { return node.version != common; });
    fmt::print("{:<{}}  {:<{}}  CPUS  SPEED    LOAD  FREE MIB  GUESTS     AGE  {}\n", "NAME", name, "ADDRESS", address,
               is_mixed ? "VERSION" : fmt::format("(all run version {})", common));
    for (const auto& node : nodes) {
        auto remedy = node.unusable == kNodeHasStopped ? "; run `omxsup cluster start` on it" : "";
        auto note = !node.unusable.empty() ? fmt::format("  (unusable: {}{})", node.unusable, remedy)
                    : node.is_home         ? "  (this machine)"
                                           : "";
        if (is_mixed)
            note = fmt::format("  {:<{}}{}", node.version.empty() ? "unknown" : node.version,
                               note.empty() ? 0 : version, note);
        fmt::print("{:<{}}  {:<{}}  {:>4}  {:>5.2f}  {:>6.2f}  {:>8}  {:>6}  {:>4.1f} s{}\n", node.name, name,
                   node.address, address, node.cpus, node.speed, node.load, node.free_mib, node.guests, node.age_s,
                   note);
    }
}

// A daemon soon forgets a node that has stopped, but the holder of the cluster key knows all members.
void name_silent_members(const std::vector<NodeRow>& nodes) {
    auto admin = ClusterAdmin::open(KeyStore::of_administrator());
    if (!admin) return;
    std::vector<std::string> silent;
    for (const auto& member : admin->members())
        if (!admin->is_this_machine(member) &&
            !std::ranges::contains(nodes, admin->address_of(member), &NodeRow::address))
            silent.push_back(member.name);
    if (silent.empty()) return;
    std::fflush(stdout);
    print_to_stderr("omxsup: nothing is heard from {}; `omxsup cluster start` starts stopped members\n",
                    fmt::join(silent, ", "));
}

// Without a cluster it is this machine's number, since an empty answer would make `make -j` unlimited.
void print_cpus(const std::vector<NodeRow>& nodes) {
    auto own = scheduling_of(HomeTid());
    size_t cpus = own ? own->cpus.size() : 1;
    for (const auto& node : nodes)
        if (!node.is_home && node.unusable.empty()) cpus += node.cpus;
    fmt::print("{}\n", cpus);
}

}  // namespace

Json json_of(const std::vector<NodeRow>& nodes) {
    return Json::array(nodes, [](const NodeRow& node) {
        return Json::object({{"name", node.name},
                             {"address", node.address},
                             {"home", node.is_home},
                             {"cpus", node.cpus},
                             {"speed", Json::rounded(node.speed, 2)},
                             {"load", Json::rounded(node.load, 2)},
                             {"outside_load", Json::rounded(node.outside, 2)},
                             {"free_bytes", uint64_t{node.free_mib} << 20},
                             {"guests", node.guests},
                             {"age_ms", Json::rounded(node.age_s * 1000)},
                             {"usable", node.unusable.empty()},
                             {"why", node.unusable},
                             {"total_bytes", uint64_t{node.total_mib} << 20},
                             {"version", node.version}});
    });
}

void sort_nodes(std::vector<NodeRow>& nodes) {
    std::ranges::sort(nodes, {}, [](auto& node) { return std::tuple(!node.is_home, node.name, node.address); });
}

Status run_command(const NodesOptions& options) {
    auto nodes = nodes_of_cluster();
    if (nodes && (options.allows_richer_cpus || load_policy().policy.allows_richer_cpus()))
        for (auto& node : *nodes)
            if (node.needs_consent) node.unusable.clear();
    if (options.cpus) {
        print_cpus(nodes.value_or(std::vector<NodeRow>()));
        return {};
    }
    if (!nodes) return std::unexpected(nodes.error());
    add_versions(*nodes);
    mark_unreachable(*nodes);
    sort_nodes(*nodes);
    options.json ? fmt::print("{}", json_of(*nodes).lines()) : print_table(*nodes);
    if (!options.json) name_silent_members(*nodes);
    return {};
}

}  // namespace omx
