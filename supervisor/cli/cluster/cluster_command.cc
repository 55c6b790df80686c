#include "supervisor/cli/cluster/cluster_command.h"

#include <algorithm>

#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/hex.h"
#include "protocol/transport/udp_address.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/members/enrolment.h"
#include "supervisor/cli/service/node_change.h"
#include "supervisor/cli/service/system_setup.h"

namespace omx {

namespace {

Result<std::string> start_first_node(const KeyStore& store, const ClusterOptions& o) {
    std::vector<std::string> options;
    if (!o.name.empty()) options.push_back("--name=" + o.name);
    if (!o.listen.empty()) options.push_back("--listen=" + o.listen);
    OMX_TRY(store.save_node_options(options));
    return o.no_start ? "" : start_node_service(o.service(), options);
}

Status init(const KeyStore& store, const ClusterOptions& o) {
    if (store.is_member())
        return fail(fmt::format("this machine is in a cluster already; `omxsup cluster {}{}` ends that",
                                store.has_cluster_key() && !has_another_machines_key(store) ? "destroy" : "leave",
                                o.system ? " --system" : ""));
    if (node_is_running()) return fail("a node without keys runs here; stop it first");
    bool had_key = store.has_cluster_key(), leaves_service = !o.system && system_service_in_use();
    auto admission = found_cluster(store, o.name);
    auto runs = admission ? start_first_node(store, o) : std::unexpected(admission.error());
    if (!runs && !had_key) std::ignore = store.remove_all();
    if (!runs) return std::unexpected(runs.error());
    fmt::print("Made a cluster with {} as its first member. Back up {}, which has the cluster key.\n", admission->name,
               printable(store.directory().string()));
    if (leaves_service)
        fmt::print(
            "Your jobs now use it instead of this machine's system service; `omxsup cluster leave --force` undoes "
            "that.\n");
    if (!o.no_start)
        fmt::print("Its node runs {}.\nAdd machines with `omxsup cluster add {}@HOST`.\n", *runs,
                   o.system ? "--system root" : "USER");
    return {};
}

Status token(const KeyStore& store, const ClusterOptions& o) {
    auto made = OMX_VALUE(store.issue_token({o.role(), o.name}, std::time(nullptr)));
    fmt::print("{}\n", made.text());
    std::fflush(stdout);
    auto members = members_of_cluster();
    auto port = members.empty() ? kDefaultPort : Address::parse(members.front().address).value_or(Address()).port;
    if (isatty(STDERR_FILENO))
        print_to_stderr("Within an hour, on one other machine: omxsup node --join {}:{} --token TOKEN\n",
                        machine_name(), port);
    return {};
}

Status list(const KeyStore& store, const ClusterOptions& o) {
    const auto own = OMX_VALUE(store.identity());
    const auto members = OMX_VALUE(store.members());
    const auto revocations = OMX_VALUE(store.revocations());
    size_t width = 4;
    for (const auto& member : members) width = std::max(width, member.name.size());
    auto rows = Json::array();
    if (!o.json) fmt::print("{:<{}}  {:<16}  ROLE\n", "NAME", width, "KEY");
    for (const auto& member : members) {
        std::string_view role = member.role == MemberRole::node ? "node" : "submit";
        bool is_removed = is_revoked(revocations, member.member), is_home = member.member == own.admission.member;
        auto login = printable(store.login_of(member.member));
        auto remark = is_home ? " (this machine)" : login.empty() ? "" : fmt::format(" (added as {})", login);
        if (o.json)
            rows.append(Json::object({{"name", member.name},
                                      {"key", to_hex(member.member)},
                                      {"role", role},
                                      {"home", is_home},
                                      {"removed", is_removed},
                                      {"login", login}}));
        else
            fmt::print("{:<{}}  {}  {}{}\n", member.name, width, fingerprint(member.member),
                       is_removed ? "removed" : role, remark);
    }
    if (o.json) fmt::print("{}", rows.lines());
    return {};
}

// A later `cluster remove` would end this machine's processes on other nodes.
Status change_node_when_all_are_home(const KeyStore& store, const ClusterOptions& o, NodeChange::Action action) {
    auto change = [&]() -> Status {
        const auto stuck = o.end_guests ? StuckGuests::end : StuckGuests::keep;
        return change_node(store, o.service(), {action, stuck}, progress_of(machine_name())).transform([](auto&&) {});
    };
    if (o.force || o.end_guests) return change();
    bool sets_lstay = node_is_running() && !OMX_VALUE(command_node("status")).modes.lstay;
    if (sets_lstay) OMX_TRY(command_node("lstay"));
    auto brought = bring_processes_home(false);
    auto done =
        brought ? change() : fail(brought.error().what + "; this machine stays a member, unless you add --end-guests");
    if (!done && sets_lstay) std::ignore = command_node("nolstay");
    return done;
}

Status leave(const KeyStore& store, const ClusterOptions& o) {
    if (!store.is_member() && !store.has_cluster_key()) return fail("this machine is in no cluster");
    if (!o.force && has_another_machines_key(store)) {
        OMX_TRY(change_node_when_all_are_home(store, o, NodeChange::Action::stop));
        OMX_TRY(KeyStore(own_machine_directory()).claim());
        fmt::print("This machine has left the cluster. The keys in {} are another machine's, and stay.\n",
                   printable(store.directory().native()));
        return {};
    }
    if (store.has_cluster_key() && !o.force)
        return fail(
            "the cluster key is here, and without it no member can be added or removed; add --force to delete it");
    OMX_TRY(change_node_when_all_are_home(store, o, NodeChange::Action::leave));
    say_now("This machine has left the cluster, and its keys are deleted.");
    return {};
}

}  // namespace

Status run_command(const ClusterOptions& o) {
    bool creates = o.action == ClusterOptions::Action::init;
    if (!o.system && !creates && system_service_in_use())
        return fail("you have no cluster of your own; to manage this machine's system service, add --system as root");
    const auto store = OMX_VALUE(open_keys(o.service(), creates ? IfAbsent::create : IfAbsent::fail));
    switch (o.action) {
        case ClusterOptions::Action::init:
            return init(store, o);
        case ClusterOptions::Action::add:
            return add_members(store, o);
        case ClusterOptions::Action::token:
            return token(store, o);
        case ClusterOptions::Action::list:
            return list(store, o);
        case ClusterOptions::Action::remove:
            return remove_member(store, o);
        case ClusterOptions::Action::logs:
            return show_log(store, o);
        case ClusterOptions::Action::upgrade:
            return upgrade_members(store, o);
        case ClusterOptions::Action::start:
            return start_members(store, o);
        case ClusterOptions::Action::stop:
            return stop_members(store, o);
        case ClusterOptions::Action::destroy:
            return destroy_cluster(store, o);
        case ClusterOptions::Action::leave:
            return leave(store, o);
    }
    return {};
}

}  // namespace omx
