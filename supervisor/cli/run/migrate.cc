#include "supervisor/cli/run/migrate.h"

#include <algorithm>

#include "supervisor/base/options/reasons.h"
#include "policy/files/policy_files.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "protocol/security/hex.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/cli/run/member_address.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/cli/run/attach.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/process/records/new_program.h"
#include "supervisor/links/node/greeting.h"
#include "supervisor/links/node/node_channel.h"
#include "supervisor/links/ssh/tunnel.h"

namespace omx {

namespace {

// A supervisor must not wait for a name, nor for who doesn't answer: it is told the address as numbers. Our own connection stays
// until it has one: a node looks who has connected.
Result<MovedFrame> take_along(HomePid pid, const Address& node, int connection) {
    auto there = node.is_unix ? node.text() : peer_address(connection);
    return there ? ask_to_move(pid, Wish::next_node, *there) : std::unexpected(there.error());
}

// By way of home. A job of this user opens the link itself. Any other process is attached, and becomes a job of its own.
Result<MovedFrame> move_to_other_node(HomePid pid, const std::string& to, RunOptions job) {
    job.where = RunOptions::Where::on;
    auto node = OMX_VALUE(open_tunnel(to, job.patience_s));
    job.node = node;
    auto supervisor = supervisor_of(pid);
    if (auto users = supervisor ? users_of(HomePid(*supervisor)) : std::nullopt; users && users->effective == geteuid()) {
        NodeSpec spec{node, true, false, job.allows_richer_cpus, trusts_other_users()};
        auto moved = ask_to_move(pid, Wish::away, std::string(kNodeRequest) + to_hex(spec));
        // After a refusal it goes back to its former supervisor, which has begun by the time of this answer.
        if (!moved && ask_to_move(pid, Wish::whose)) await_handover(pid, std::chrono::steady_clock::now() + kHandoverPatience);
        if (!moved || moved->step != MovedFrame::Step::other_node) return moved;
    }
    return take_on(pid, job);
}

// A tunnel carries one job, so each attempt needs a login of its own. A process at home can't go straight anyway.
Result<MovedFrame> move_over_ssh(HomePid pid, const std::string& place, const RunOptions& job) {
    if (auto standing = standing_in_job(pid); standing && standing->placed.place != "home") {
        auto tunnel = OMX_VALUE(open_tunnel(place, job.patience_s));
        auto on = ask_to_move(pid, Wish::next_node, tunnel);
        if (on || was_interrupted() || on.error().code == EOWNERDEAD) return on;
    }
    return move_to_other_node(pid, place, job);
}

// A name is that of a node in the cluster, or else a host's.
Result<std::string> address_of(const std::string& place) {
    if (Address::parse(place) || is_ssh_place(place)) return place;
    auto nodes = nodes_of_cluster().value_or(std::vector<NodeRow>());
    auto named = std::ranges::find_if(nodes, [&](auto& node) { return node.name == place && (node.unusable.empty() || node.needs_consent); });
    auto unusable = named == nodes.end() ? std::ranges::find(nodes, place, &NodeRow::name) : nodes.end();
    if (unusable != nodes.end() && unusable->unusable == kNodeHasStopped)
        return fail(fmt::format("node {} takes no guests now: {}; {}", place, kNodeHasStopped, kHowToStartMembers));
    if (unusable != nodes.end() && !unusable->is_home) return fail(fmt::format("node {} takes no guests now: {}", place, unusable->unusable));
    if (named == nodes.end() || named->is_home) return checked_address_of(place, {"home", "balance"});
    // A daemon on loopback has only its user's nodes, but another user can forge a datagram's sender there.
    auto own = Address::parse(nodes.front().address);
    if (own && own->loopback() && !has_cluster_identity()) OMX_TRY(check_node_is_ours(named->address));
    return named->address;
}

Result<MovedFrame> hand_to_balancer(HomePid pid, RunOptions job) {
    auto nodes = OMX_VALUE(nodes_of_cluster());
    job.balancing.daemon = daemon_socket_name();
    if (!supervisor_of(pid)) return take_on(pid, job);
    auto done = ask_to_move(pid, Wish::balance, job.balancing.daemon);
    bool is_in_cluster = !done || done->text.empty() || std::ranges::count(nodes, done->text, &NodeRow::address);
    return is_in_cluster ? done : ask_to_move(pid, Wish::home, {}, true);
}

}  // namespace

Result<MovedFrame> move_on_request(const MoveOptions& o, const RunOptions& job) {
    HomePid pid(o.pid);
    if (o.to == "balance") return hand_to_balancer(pid, job);
    auto daemon = daemon_socket_name();
    bool is_logged = connect_to_daemon(daemon).has_value();
    auto before = is_logged ? standing_in_job(pid) : fail("");
    auto to = names_this_machine(o.to) ? "home" : o.to;
    auto moved = o.detach ? ask_to_move(pid, Wish::detach) : move_process(pid, to, job);
    MoveEvent event{o.pid, program_of(pid), before ? before->placed.place : "home", to, "it was requested by " + job.command.at(0),
                    moved ? "" : moved.error().what};
    if (is_logged && (!moved || moved->still_us)) (void)tell_daemon({event}, daemon);
    return moved;
}

Result<MovedFrame> move_process(HomePid pid, const std::string& to, const RunOptions& job) {
    if (to == "home") return ask_to_move(pid, Wish::home);
    if (!supervisor_of(pid)) {
        auto node = address_of(to);
        return node ? move_to_other_node(pid, *node, job) : std::unexpected(node.error());
    }
    auto moved = ask_to_move(pid, Wish::away, to);
    if (!moved || moved->step != MovedFrame::Step::other_node) return moved;
    auto found = OMX_VALUE(Address::parse(moved->text) ? moved->text : address_of(to));
    std::string node(place_of_address(found));
    if (is_ssh_place(node)) return move_over_ssh(pid, node, job);
    if (node != to && node != moved->text) return move_process(pid, node, job);       // it may be its job's node after all
    auto address = Address::parse(node);
    // A member is known by its key, whoever runs it.
    auto connection = OMX_VALUE(address && has_cluster_identity() ? connect_to(*address, kConnectMs)
                      : address                                    ? connect_to_node(node)
                                                                   : std::unexpected(address.error()));
    auto on = take_along(pid, *address, connection.get());
    // A supervisor that died may have left an untraced deputy for the next one, whose attach ours would make fail.
    if (on || was_interrupted() || on.error().code == EOWNERDEAD) return on;
    if (Reason::from_peer(on.error().what).cause == Cause::hard_limit) return on;       // a detour through home would not help
    connection.reset();
    return move_to_other_node(pid, node, job);
}

int run_command(const MoveOptions& o) {
    let_interrupt_call_off();
    RunOptions job{.command = {o.detach ? "detach" : "migrate", std::to_string(o.pid)}};
    job.rules.policy = load_policy().policy;
    job.allows_richer_cpus = o.allows_richer_cpus || job.rules.policy.allows_richer_cpus();
    auto moved = move_on_request(o, job);
    if (!moved) {
        print_to_stderr("omxsup: {}\n", printable(moved.error().what));
        if (was_interrupted()) raise(SIGINT);
        return kExitOurFailure;
    }
    bool is_home = o.to == "home" || names_this_machine(o.to);
    say_it_moved(HomePid(o.pid), o.detach ? "let go" : is_home ? "home" : o.to == "balance" ? "balanced" : "on " + o.to, *moved);
    return 0;
}

}  // namespace omx
