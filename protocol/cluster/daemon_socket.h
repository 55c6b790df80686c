// The local socket of a daemon that is in a cluster. Both ends check the other's user.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "protocol/transport/link.h"

namespace omx {

// An abstract name begins with '@'.
std::string daemon_socket_name_of(uid_t);
// $OMXSUP_DAEMON, else the name for this user. A path is made absolute.
std::string own_daemon_socket_name();
// That, or the system service's if this user's jobs go through it.
std::string daemon_socket_name();

// A node that is in no cluster listens under this name, so that jobs do not take it for a balancer.
inline std::string lone_socket_name() { return own_daemon_socket_name() + ".lone"; }

Result<UniqueFd> listen_as_daemon(const std::string& name);
// The socket is invalid if no client waits, or if the client is neither our user nor root and may not be another.
UniqueFd accept_daemon_client(int listener, bool takes_any_user = false);
// Never waits. The error names the remedy.
Result<UniqueFd> connect_to_daemon(const std::string& name);

// Messages over one such connection, for an event loop.
class DaemonChannel {
public:
    using OnMessage = std::function<void(const DaemonMessage&)>;
    // `on_end` is called once, and may destroy the channel. `on_message` may not.
    DaemonChannel(UniqueFd, Loop&, OnMessage on_message, Loop::Handler on_end);
    ~DaemonChannel();
    DaemonChannel(const DaemonChannel&) = delete;
    DaemonChannel& operator=(const DaemonChannel&) = delete;

    // Drops the message while a peer that does not read has much queued.
    void send(const DaemonMessage&);

private:
    void on_readable();

    Loop& loop_;
    Link link_;
    OnMessage on_message_;
    Loop::Handler on_end_;
};

// For commands: each uses a connection of its own, and waits five seconds at most.
Status tell_daemon(const DaemonMessage&, const std::string& name);
Result<DaemonMessage> ask_daemon(const DaemonMessage&);
Result<std::vector<NodeRow>> nodes_of_cluster(const std::string& name = daemon_socket_name());
// Sets the version of each node for which the daemon knows it.
void add_versions(std::vector<NodeRow>&);
// Empty if there is no daemon.
std::vector<MemberRow> members_of_cluster();
// A daemon gives its own address as it is bound. This replaces "any address" by loopback.
std::string reachable_from_here(const std::string& address);
// The process of the daemon that listens there.
Result<pid_t> daemon_pid(const std::string& name);
// Also reaches a node that is in no cluster.
Result<NodeStatus> command_node(const std::string& verb);

}  // namespace omx
