#include "supervisor/cli/cluster_command.h"

#include <algorithm>
#include <csignal>
#include <thread>

#include "policy/files/policy_files.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/hex.h"
#include "protocol/transport/default_port.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/admin/node_config.h"
#include "remote/daemon/node.h"
#include "supervisor/admin/enrolment.h"
#include "supervisor/admin/node_service.h"
#include "supervisor/admin/system_setup.h"
#include "supervisor/base/run_options.h"
#include "supervisor/base/stats.h"

namespace omx {

namespace {

using namespace std::chrono_literals;

MemberRole role_of(const ClusterOptions& o) { return o.submit_only ? MemberRole::submit : MemberRole::node; }

ServiceKind service_of(const ClusterOptions& o) { return o.system ? ServiceKind::system : ServiceKind::personal; }

int cluster_failure(std::string_view why) { return print_to_stderr("omxsup: {}\n", why), kExitOurFailure; }

Status init(const KeyStore& store, const ClusterOptions& o) {
    if (store.is_member()) return fail("this machine is in a cluster already; `omxsup cluster leave` ends that");
    if (node_is_running()) return fail("a node without keys runs here; stop it first");
    auto admission = found_cluster(store, o.name);
    if (!admission) return std::unexpected(admission.error());
    fmt::print("Made a cluster with {} as its first member. Back up {}.\n", admission->name,
               printable((store.directory() / "cluster.key").string()));
    if (o.no_start) return {};
    std::vector<std::string> options;
    if (!o.name.empty()) options.push_back("--name=" + o.name);
    if (!o.listen.empty()) options.push_back("--listen=" + o.listen);
    auto runs = start_node_service(service_of(o), options);
    if (!runs) return fail(runs.error().what + "; the keys are made, so `omxsup node` can start it");
    fmt::print("Its node runs {}.\nAdd machines with `omxsup cluster add {}@HOST`.\n", *runs,
               o.system ? "--system root" : "USER");
    return {};
}

// The daemon has no event to offer for this.
bool is_seen_soon(const std::string& address, const std::string& name) {
    for (auto end = std::chrono::steady_clock::now() + 10s; std::chrono::steady_clock::now() < end;) {
        auto nodes = nodes_of_cluster();
        if (!nodes) return false;
        if (std::ranges::any_of(*nodes, [&](auto& node) {
                return !node.name.empty() && node.age_s < 2 &&
                       (address.empty() ? node.name == name : node.address == address);
            }))
            return true;
        std::this_thread::sleep_for(50ms);
    }
    return false;
}

Status add(const KeyStore& store, const ClusterOptions& o) {
    OMX_TRY(store.cluster_key());
    std::signal(SIGPIPE, SIG_IGN);
    auto nodes = nodes_of_cluster();
    auto own = nodes && !nodes->empty() ? Address::parse(nodes->front().address) : Address{.port = kDefaultPort};
    size_t failures = 0;
    for (const auto& machine : o.machines) {
        auto place = is_ssh_place(machine) ? machine : "ssh://" + machine;
        auto added = add_over_ssh(store, place, {role_of(o), service_of(o), o.restart, own ? own->port : kDefaultPort});
        if (!added) {
            failures++, cluster_failure(fmt::format("can't add {}: {}", printable(machine), added.error().what));
            continue;
        }
        fmt::print("Added {} with key {}. Its node runs {}.\n", added->admission.name,
                   fingerprint(added->admission.member), added->runs);
        std::fflush(stdout);
        if (nodes && !is_seen_soon(added->address, added->host))
            print_to_stderr(
                "omxsup: this machine's node does not hear from {}; open UDP and TCP port {} between them\n",
                printable(machine), kDefaultPort);
    }
    return failures == 0 ? Status() : fail("");
}

Status token(const KeyStore& store, const ClusterOptions& o) {
    auto made = store.issue_token({role_of(o), o.name}, std::time(nullptr));
    if (!made) return std::unexpected(made.error());
    fmt::print("{}\n", made->text());
    std::fflush(stdout);
    if (isatty(STDERR_FILENO))
        print_to_stderr("Within an hour, on one other machine: omxsup node --join THIS_MACHINE --token TOKEN\n");
    return {};
}

Status list(const KeyStore& store, const ClusterOptions& o) {
    auto own = store.identity();
    auto members = own ? store.members() : std::unexpected(own.error());
    auto revocations = members ? store.revocations() : std::unexpected(members.error());
    if (!revocations) return std::unexpected(revocations.error());
    size_t width = 4;
    for (const auto& member : *members) width = std::max(width, member.name.size());
    if (o.json)
        fmt::print("[");
    else
        fmt::print("{:<{}}  {:<16}  ROLE\n", "NAME", width, "KEY");
    for (const auto& member : *members) {
        std::string_view role = member.role == MemberRole::node ? "node" : "submit";
        bool is_removed = is_revoked(*revocations, member.member), is_home = member.member == own->admission.member;
        if (o.json)
            fmt::print(R"({}  {{"name": {}, "key": "{}", "role": "{}", "home": {}, "removed": {}}})",
                       &member == members->data() ? "\n" : ",\n", json_string(member.name), to_hex(member.member), role,
                       is_home, is_removed);
        else
            fmt::print("{:<{}}  {}  {}{}\n", member.name, width, fingerprint(member.member),
                       is_removed ? "removed" : role, is_home ? " (this machine)" : "");
    }
    if (o.json) fmt::print("\n]\n");
    return {};
}

Status remove(const KeyStore& store, const std::string& which) {
    constexpr size_t kFewestDigits = 8;
    auto cluster = store.cluster_key();
    auto own = cluster ? store.identity() : std::unexpected(cluster.error());
    auto members = own ? store.members() : std::unexpected(own.error());
    auto revocations = members ? store.revocations() : std::unexpected(members.error());
    if (!revocations) return std::unexpected(revocations.error());
    std::erase_if(*members, [&](const Admission& member) {
        bool is_meant = strcasecmp(member.name.c_str(), which.c_str()) == 0 ||
                        (which.size() >= kFewestDigits &&
                         strncasecmp(to_hex(member.member).c_str(), which.c_str(), which.size()) == 0);
        return !is_meant || is_revoked(*revocations, member.member);
    });
    if (members->size() != 1)
        return fail(fmt::format("{} called '{}'; give a key from `omxsup cluster list`",
                                members->empty() ? "no member is" : "several members are", printable(which)));
    const auto& member = members->front();
    if (member.member == own->admission.member)
        return fail("that is this machine, which has the cluster key; see `omxsup cluster leave`");
    OMX_TRY(store.add_revocations(std::array{Revocation::make(*cluster, member.member)}));
    fmt::print("Removed {} with key {}. {}\n", member.name, fingerprint(member.member),
               node_is_running() ? "The other members learn it by gossip."
                                 : "Start this machine's node, so that the other members learn it.");
    return {};
}

Status leave(const KeyStore& store, const ClusterOptions& o) {
    if (!store.is_member() && !store.has_cluster_key()) return fail("this machine is in no cluster");
    if (store.has_cluster_key() && !o.force)
        return fail(
            "the cluster key is here, and without it no member can be added or removed; add --force to delete it");
    if (node_is_running() && isatty(STDERR_FILENO))
        print_to_stderr("omxsup: stopping the node; its guests go home first\n");
    OMX_TRY(stop_node_service(service_of(o)));
    OMX_TRY(store.remove_all());
    fmt::print("This machine has left the cluster, and its keys are deleted.\n");
    return {};
}

Status run_action(const ClusterOptions& o) {
    bool creates = o.action == ClusterOptions::Action::init;
    if (!o.system && !creates && system_service_in_use())
        return fail("you have no cluster of your own; to manage this machine's system service, add --system as root");
    auto opened = o.system ? open_system_keys(creates ? IfAbsent::create : IfAbsent::fail) : KeyStore::of_user();
    if (!opened) return std::unexpected(opened.error());
    const auto& store = *opened;
    switch (o.action) {
        case ClusterOptions::Action::init:
            return init(store, o);
        case ClusterOptions::Action::add:
            return add(store, o);
        case ClusterOptions::Action::token:
            return token(store, o);
        case ClusterOptions::Action::list:
            return list(store, o);
        case ClusterOptions::Action::remove:
            return remove(store, o.machines.at(0));
        case ClusterOptions::Action::leave:
            return leave(store, o);
    }
    return {};
}

}  // namespace

int cluster_main(const ClusterOptions& o) {
    auto done = run_action(o);
    if (done) return 0;
    return done.error().what.empty() ? kExitOurFailure : cluster_failure(done.error().what);
}

int join_and_run_node(const NodeOptions& given) {
    auto configured = with_policy(given, load_policy().policy);
    if (!configured) return cluster_failure(configured.error().what);
    const auto& o = *configured;
    if (o.system) {
        auto keys = open_system_keys(o.token ? IfAbsent::create : IfAbsent::fail);
        auto ready = keys ? become_system_service() : std::unexpected(keys.error());
        if (ready && !o.token && !keys->is_member())
            ready = fail("the system service is in no cluster; run `omxsup cluster init --system`");
        if (!ready) return cluster_failure(ready.error().what);
    }
    auto joined = o.token ? join_with_token(KeyStore::of_user(), o.join, *o.token, o.name) : Status();
    return joined ? node_main(given) : cluster_failure(joined.error().what);
}

}  // namespace omx
