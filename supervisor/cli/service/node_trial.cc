#include "supervisor/cli/service/node_trial.h"

#include <sys/socket.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "policy/files/policy_files.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/waiting.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/transport/hosts.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/cli/service/spawn.h"

namespace omx {

namespace {

using namespace std::chrono_literals;

// For each address, why it takes no TCP connection, or nothing.
std::vector<std::string> tcp_obstacles(const std::vector<std::string>& addresses, std::chrono::milliseconds patience) {
    raise_limit_of_files();
    std::vector<UniqueFd> sockets(addresses.size());
    std::vector<int> errors(addresses.size());
    std::vector<uint16_t> ports(addresses.size());
    for (size_t i = 0; i < addresses.size(); i++) {
        auto address = Address::parse(addresses[i]);
        auto ends = address ? endpoints_of(address->host, ports[i] = address->port) : std::unexpected(address.error());
        if (!ends || ends->empty()) continue;
        UniqueFd attempt(socket(ends->front().family(), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
        if (attempt && connect(attempt.get(), ends->front().get(), ends->front().bytes) != 0) errors[i] = errno;
        if (errors[i] == EINPROGRESS) sockets[i] = std::move(attempt);
    }
    const auto end = deadline_in(patience);
    std::vector<std::string> obstacles(addresses.size());
    for (size_t i = 0; i < addresses.size(); i++) {
        socklen_t size = sizeof(int);
        if (sockets[i] && await_events(sockets[i].get(), POLLOUT, end))
            getsockopt(sockets[i].get(), SOL_SOCKET, SO_ERROR, &errors[i], &size);
        if (errors[i])
            obstacles[i] = fmt::format("its TCP port {} can't be reached ({}); open it in the firewall", ports[i],
                                       errors[i] == EINPROGRESS ? "no answer" : strerrordesc_np(errors[i]));
    }
    return obstacles;
}

// The daemon has no event to offer for this. None if this machine's node does not run.
Result<std::optional<NodeRow>> await_gossip_from(const std::string& address) {
    for (auto end = deadline_in(20s); !has_passed(end);) {
        auto nodes = nodes_of_cluster();
        if (!nodes) return std::nullopt;
        for (const auto& node : *nodes)
            if (node.address == address && !node.name.empty() && node.age_s < 2 && node.unusable != kNodeHasStopped)
                return node;
        std::this_thread::sleep_for(20ms);
    }
    return fail(fmt::format("this machine's node does not hear from it; open UDP port {} there, and this one's here",
                            Address::parse(address).value_or(Address()).port));
}

}  // namespace

Result<std::string> try_out_node(const std::string& address) {
    if (auto obstacle = tcp_obstacles({address}, 5s).front(); !obstacle.empty()) return fail(obstacle);
    auto heard = OMX_VALUE(await_gossip_from(address));
    auto row = heard.value_or(NodeRow());
    auto [has_run, output] =
        outcome_of({"/proc/self/exe", "run", "--trial", "--allow-richer-cpus", "--on", address, "true"});
    if (row.needs_consent && has_run)
        return load_policy().policy.allows_richer_cpus()
                   ? ""
                   : fmt::format("{}; to let all jobs, put `allow-richer-cpus = true` at the top of {}", row.unusable,
                                 printable(user_policy_path()));
    // What the node's owner has chosen is no fault.
    bool is_closed = std::ranges::any_of(std::array{Closure::blocked, Closure::blocked_by_user, Closure::send_only,
                                                    Closure::hours, Closure::in_use, Closure::battery},
                                         [&](auto closure) { return output.contains(describe(closure)); });
    const auto message = last_message_in(output).value_or(output.substr(0, output.find('\n')));
    if (!has_run && !is_closed && Reason::from_peer(output).cause != Cause::not_admitted) return fail(message);
    return row.unusable.empty() ? message : row.unusable;
}

void mark_unreachable(std::vector<NodeRow>& nodes) {
    std::vector<std::string> addresses(nodes.size());
    std::ranges::transform(nodes, addresses.begin(),
                           [](auto& node) { return node.is_home || !node.unusable.empty() ? "" : node.address; });
    auto obstacles = tcp_obstacles(addresses, 2s);
    for (size_t i = 0; i < nodes.size(); i++)
        if (!obstacles[i].empty()) nodes[i].unusable = obstacles[i];
}

}  // namespace omx
