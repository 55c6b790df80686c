// Which user is at the other end of a connection on this machine. The kernel tells for unix sockets; for TCP over
// loopback the peer's socket is looked up by sock_diag(7), or in /proc/net/tcp where the kernel lacks that.
#include "protocol/base/descriptor_io.h"
#include "protocol/transport/link.h"
#include "protocol/transport/listener_owner.h"
#include "protocol/transport/udp_address.h"
#include "protocol/base/unix_socket.h"
#include "protocol/base/words.h"
#include <array>
#include <charconv>
#include <cstdio>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

namespace omx {

namespace {

// One end of a TCP or UDP connection. An IPv6 socket may talk to an IPv4 one.
using End = UdpAddress;
constexpr std::array<uint8_t, 16> kAnyV4{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

Result<End> end_of(int socket, int (*ask)(int, sockaddr*, socklen_t*)) {
    auto endpoint = OMX_VALUE(Endpoint::of(socket, ask));
    if (endpoint.family() == AF_INET || endpoint.family() == AF_INET6) return End::of(endpoint);
    return fail("the user at the other end is not known: neither TCP nor a unix socket");
}

// "0100007F:1F90": words of the address as this machine's integers, the port as a number.
bool parse_end(std::string_view text, End& end) {
    auto colon = text.find(':');
    if (colon != 8 && colon != 32) return false;
    end.ip = kAnyV4;
    for (size_t i = 0; i < colon / 8; ++i) {
        uint32_t word = 0;
        auto digits = text.substr(i * 8, 8);
        if (std::from_chars(digits.begin(), digits.end(), word, 16).ptr != digits.end()) return false;
        std::memcpy(end.ip.data() + end.ip.size() - colon / 2 + i * 4, &word, 4);
    }
    auto port = text.substr(colon + 1);
    return std::from_chars(port.begin(), port.end(), end.port, 16).ptr == port.end();
}

struct Line { End local, remote; unsigned state = 0; uid_t uid = 0; unsigned long inode = 0; };

bool parse_line(const std::string& text, Line& line) {
    char local[64], remote[64];
    // sl local remote state tx:rx tr:when retransmits uid timeout inode
    int fields = std::sscanf(text.c_str(), " %*d: %63s %63s %x %*s %*s %*s %u %*d %lu", local, remote, &line.state,
                             &line.uid, &line.inode);
    return fields == 5 && parse_end(local, line.local) && parse_end(remote, line.remote);
}

// The sockets of both families in /proc/net, of "tcp" or "udp".
std::vector<Line> lines_of(const std::string& protocol) {
    std::vector<Line> lines;
    for (const char* family : {"", "6"})
        for (auto& row : split(read_text_file("/proc/net/" + protocol + family).value_or("")))
            if (Line line; parse_line(row, line)) lines.push_back(line);
    return lines;
}

// A hash look-up, where reading /proc/net/tcp walks the whole table and takes milliseconds.
std::optional<Line> ask_sock_diag(const End& local, const End& remote) {
    struct {
        nlmsghdr header;
        inet_diag_req_v2 body;
    } request{};
    request.header = {sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0};
    request.body.sdiag_family = local.is_v4() ? AF_INET : AF_INET6;
    request.body.sdiag_protocol = IPPROTO_TCP;
    auto& id = request.body.id;
    id.idiag_sport = htons(local.port);
    id.idiag_dport = htons(remote.port);
    id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
    size_t skipped = local.is_v4() ? 12 : 0;
    std::memcpy(id.idiag_src, local.ip.data() + skipped, 16 - skipped);
    std::memcpy(id.idiag_dst, remote.ip.data() + skipped, 16 - skipped);
    struct {
        nlmsghdr header;
        inet_diag_msg body;
    } answer{};
    UniqueFd kernel(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG));
    if (send(kernel.get(), &request, sizeof request, 0) < 0 ||
        recv(kernel.get(), &answer, sizeof answer, 0) != sizeof answer || answer.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return std::nullopt;
    // Without such a connection the kernel answers with the listener.
    if (answer.body.id.idiag_dport != id.idiag_dport) return std::nullopt;
    return Line{local, remote, answer.body.idiag_state, answer.body.idiag_uid, answer.body.idiag_inode};
}

// The socket that stands at `local` and is connected to `remote`, or that listens there if `remote` has no port.
std::optional<Line> find_tcp_socket(const End& local, const End& remote) {
    if (auto line = ask_sock_diag(local, remote)) return line;
    End any_v6{{}, local.port}, any_v4{kAnyV4, any_v6.port};
    // Of several listeners the kernel prefers the one with the most specific address.
    auto rank = [&](const Line& line) {
        if (remote.port != 0) return line.local == local && line.remote == remote ? 3 : 0;
        if (line.state != TCP_LISTEN) return 0;
        return line.local == local ? 3 : line.local == any_v4 && local.is_v4() ? 2 : line.local == any_v6 ? 1 : 0;
    };
    std::optional<Line> best;
    for (auto& line : lines_of("tcp"))
        if (rank(line) > (best ? rank(*best) : 0)) best = line;
    return best;
}

}  // namespace

bool is_udp_socket_of(uid_t user, const std::array<uint8_t, 16>& ip, uint16_t port) {
    End sender{ip, port}, any_v6{{}, port}, any_v4{kAnyV4, any_v6.port};
    bool found = false;
    for (auto& line : lines_of("udp")) {
        if (line.local != sender && line.local != any_v4 && line.local != any_v6) continue;
        if (line.uid != user) return false;
        found = true;
    }
    return found && sender.is_loopback();
}

std::vector<uint64_t> tcp_listeners_on(uint16_t port) {
    std::vector<uint64_t> inodes;
    for (auto& line : lines_of("tcp"))
        if (line.state == TCP_LISTEN && line.local.port == port) inodes.push_back(line.inode);
    return inodes;
}

Result<uid_t> peer_uid(int socket) {
    int domain = 0;
    socklen_t size = sizeof domain;
    if (getsockopt(socket, SOL_SOCKET, SO_DOMAIN, &domain, &size) != 0) return fail_errno("SO_DOMAIN");
    if (domain == AF_UNIX) {
        auto credentials = OMX_VALUE(peer_credentials(socket));
        return credentials.uid;
    }
    auto ours = OMX_VALUE(end_of(socket, getsockname));
    auto peer = OMX_VALUE(end_of(socket, getpeername));
    if (!peer.is_loopback() || !ours.is_loopback())
        return fail("the user at the other end is not known: the connection comes from another machine");
    // A socket that nobody holds any more is listed as root's: never take its uid for an answer.
    auto theirs = find_tcp_socket(peer, ours);
    if (theirs && theirs->state == TCP_ESTABLISHED && theirs->inode != 0) return theirs->uid;
    return fail("the user at the other end is not known: no process holds that end of the connection");
}

bool is_local_connection(int socket) {
    auto peer = end_of(socket, getpeername);
    return !peer || peer->is_loopback();
}

Result<uid_t> listener_uid(int socket) {
    auto ours = end_of(socket, getsockname), peer = end_of(socket, getpeername);
    if (!ours || !peer) return peer_uid(socket);
    auto theirs = find_tcp_socket(*peer, *ours);
    if (theirs && theirs->inode != 0) return theirs->uid;
    // A connection has no owner before it is accepted. It ends with its listener, so if it still waits after we have
    // found a listener, that one is its own.
    auto listener = find_tcp_socket(*peer, End{});
    theirs = find_tcp_socket(*peer, *ours);
    if (theirs && theirs->inode != 0) return theirs->uid;
    if (listener && theirs && (theirs->state == TCP_ESTABLISHED || theirs->state == TCP_SYN_RECV)) return listener->uid;
    return fail("no process holds the other end of the connection");
}

Status check_listener_owner(int socket) {
    if (!is_local_connection(socket)) return {};
    auto user = listener_uid(socket);
    if (!user) return fail(fmt::format("has no known owner ({})", user.error().what));
    if (*user != geteuid() && *user != 0) return fail(fmt::format("belongs to user {}, not to you or root", *user));
    return {};
}

}  // namespace omx
