#include "protocol/cluster/daemon_socket.h"

#include <sys/un.h>

#include <cstdlib>
#include <filesystem>
#include <map>

#include "protocol/base/unix_socket.h"
#include "protocol/cluster/system_service.h"

namespace omx {
namespace {

constexpr int kPatienceMs = 5000;
constexpr size_t kMaxQueuedBytes = 4 << 20;

Status check_length(const std::string& name) {
    constexpr size_t kMostBytes = sizeof(sockaddr_un::sun_path) - 1;
    return name.size() > kMostBytes ? fail(fmt::format("$OMXSUP_DAEMON may have {} bytes at most", kMostBytes))
                                    : Status();
}

UniqueFd new_socket() { return UniqueFd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)); }

bool is_trusted(int socket) {
    auto user = peer_uid(socket);
    return user && (*user == geteuid() || *user == 0);
}

Result<DaemonMessage> message_in(const Frame& frame) {
    if (frame.type != FrameType::daemon) return fail("$OMXSUP_DAEMON names no daemon's socket");
    return DaemonMessage::decode(frame.body);
}

Result<DaemonMessage> exchange(const DaemonMessage& message, const std::string& name, bool has_answer) {
    auto socket = OMX_VALUE(connect_to_daemon(name));
    Link link(plain_channel(std::move(socket)), Loop::none());
    link.send(FrameType::daemon, 0, message);
    OMX_TRY(link.flush(kPatienceMs));
    if (!has_answer) return DaemonMessage{};
    auto answer = link.receive_wait(kPatienceMs);
    if (!answer) return fail("this machine's daemon does not answer: " + answer.error().what);
    return message_in(*answer);
}

}  // namespace

std::string daemon_socket_name_of(uid_t user) { return fmt::format("@omxsup-daemon/{}", user); }

std::string daemon_socket_name() {
    auto service = system_service_in_use();
    return service ? daemon_socket_name_of(*service) : own_daemon_socket_name();
}

std::string own_daemon_socket_name() {
    const char* named = std::getenv("OMXSUP_DAEMON");
    std::string_view name = named ? named : "";
    if (name.starts_with("unix:")) name.remove_prefix(5);
    if (name.empty()) return daemon_socket_name_of(geteuid());
    std::error_code no_directory;
    return name.starts_with('@') ? std::string(name) : (std::filesystem::current_path(no_directory) / name).native();
}

Result<UniqueFd> listen_as_daemon(const std::string& text) {
    if (!text.starts_with('@')) return listen_on({.is_unix = true, .host = text});
    OMX_TRY(check_length(text));
    auto socket = new_socket();
    if (!socket || !attach_socket(socket.get(), text, bind) || listen(socket.get(), SOMAXCONN) < 0)
        return fail_errno("can't listen on " + text);
    return socket;
}

UniqueFd accept_daemon_client(int listener, bool takes_any_user) {
    UniqueFd socket(accept4(listener, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    return socket && (takes_any_user || is_trusted(socket.get())) ? std::move(socket) : UniqueFd();
}

Result<UniqueFd> connect_to_daemon(const std::string& text) {
    OMX_TRY(check_length(text));
    auto socket = new_socket();
    if (!socket || !attach_socket(socket.get(), text, connect)) {
        if (errno != ECONNREFUSED && errno != ENOENT) return fail_errno("can't reach the daemon at " + text);
        return fail(
            "this machine is in no cluster, or its node is stopped: make a cluster with `omxsup cluster init`, start "
            "the node with `omxsup cluster start`, or set $OMXSUP_DAEMON to its socket");
    }
    if (!is_trusted(socket.get()) && peer_uid(socket.get()).value_or(0) != system_account())
        return fail(fmt::format("the daemon at {} belongs to another user", text));
    return socket;
}

DaemonChannel::DaemonChannel(UniqueFd socket, Loop& loop, OnMessage on_message, Loop::Handler on_end)
    : loop_(loop),
      link_(plain_channel(std::move(socket)), loop),
      on_message_(std::move(on_message)),
      on_end_(std::move(on_end)) {
    loop_.watch_readable(link_.fd(), [this] { on_readable(); });
}

DaemonChannel::~DaemonChannel() { loop_.unwatch_readable(link_.fd()); }

void DaemonChannel::send(const DaemonMessage& message) {
    if (link_.queued_bytes() < kMaxQueuedBytes) link_.send(FrameType::daemon, 0, message);
}

void DaemonChannel::on_readable() {
    do {
        auto received = link_.receive();
        auto frame = received.value_or(std::nullopt);
        if (received && !frame) return;
        auto message = frame ? message_in(*frame) : std::unexpected(received.error());
        if (!message) {
            loop_.unwatch_readable(link_.fd());
            return std::exchange(on_end_, {})();
        }
        on_message_(*message);
    } while (link_.has_buffered_frame());
}

Status tell_daemon(const DaemonMessage& message, const std::string& name) {
    OMX_TRY(exchange(message, name, false));
    return {};
}

Result<DaemonMessage> ask_daemon(const DaemonMessage& message) { return exchange(message, daemon_socket_name(), true); }

Result<NodeStatus> command_node(const std::string& verb) {
    for (const auto& name : {own_daemon_socket_name(), lone_socket_name(), daemon_socket_name()}) {
        if (!connect_to_daemon(name)) continue;
        auto answer = OMX_VALUE(exchange({NodeCommand{verb}}, name, true));
        auto* status = std::get_if<NodeStatus>(&answer.body);
        if (!status || !status->error.empty()) return fail(status ? status->error : "the daemon's answer is no status");
        return std::move(*status);
    }
    return fail(
        "no node of yours runs on this machine: start it with `omxsup cluster start` on a member and otherwise with "
        "`omxsup node`, or set $OMXSUP_DAEMON to its socket");
}

Result<std::vector<NodeRow>> nodes_of_cluster(const std::string& name) {
    auto answer = OMX_VALUE(exchange({NodesQuery{}}, name, true));
    if (auto* list = std::get_if<NodeList>(&answer.body)) return std::move(list->nodes);
    return fail("the daemon's answer is no list of nodes");
}

void add_versions(std::vector<NodeRow>& nodes) {
    auto answer = ask_daemon({VersionsQuery{}});
    const auto* list = answer ? std::get_if<VersionList>(&answer->body) : nullptr;
    if (!list) return;
    std::map<std::string, std::string> versions;
    for (const auto& row : list->nodes) versions[row.address] = row.version;
    for (auto& node : nodes) node.version = versions[node.address];
}

std::vector<MemberRow> members_of_cluster() {
    auto answer = ask_daemon({MembersQuery{}});
    auto* list = answer ? std::get_if<MemberList>(&answer->body) : nullptr;
    return list ? std::move(list->members) : std::vector<MemberRow>();
}

Result<pid_t> daemon_pid(const std::string& name) {
    const auto socket = OMX_VALUE(connect_to_daemon(name));
    const auto daemon = OMX_VALUE(peer_credentials(socket.get()));
    return daemon.pid;
}

std::string reachable_from_here(const std::string& own_address) {
    auto address = Address::parse(own_address);
    if (!address || (address->host != "::" && address->host != "0.0.0.0")) return own_address;
    return Address{.host = "127.0.0.1", .port = address->port}.text();
}

}  // namespace omx
