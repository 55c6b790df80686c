#include "supervisor/links/node/reconnection.h"

#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include "protocol/security/tls_channel.h"
#include "protocol/transport/link.h"
#include "supervisor/links/node/node_trust.h"

namespace omx {

namespace {

using namespace std::chrono_literals;

// An attempt that hears nothing: TCP itself would ask again less and less often.
constexpr std::chrono::milliseconds kAttempt = 3s;
// Behind one that fails: from the first to the second, twice as much each time.
constexpr std::chrono::milliseconds kShortestPause = 5ms, kLongestPause = 500ms;
// A node whose address refuses for so long is dead, or gossip would have brought its new address.
constexpr std::chrono::seconds kLongestSearch = 8s;
constexpr size_t kAnswerBytes = sizeof(FrameHeader) + Rejoined::kBytes;

bool is_loopback(const sockaddr_storage& peer) {
    if (peer.ss_family == AF_INET)
        return ntohl(reinterpret_cast<const sockaddr_in&>(peer).sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    return peer.ss_family == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&reinterpret_cast<const sockaddr_in6&>(peer).sin6_addr);
}

// Any machine can reset a connection, but only the one that had it can close it in order.
bool was_closed_by_peer(int socket) {
    tcp_info info{};
    socklen_t size = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_state == TCP_CLOSE_WAIT;
}

}  // namespace

Reconnection::Reconnection(Loop& loop, const Link& link, std::string node, const SessionToken& token, unsigned patience_s,
                           Joined joined, GivenUp given_up, KeepsLooking keeps_looking)
    : loop_(loop), node_(std::move(node)), token_(token), patience_s_(patience_s), joined_(std::move(joined)),
      given_up_(std::move(given_up)), keeps_looking_(std::move(keeps_looking)) {
    if (link.key()) key_ = *link.key();
    peer_.bytes = sizeof peer_.name;
    if (getpeername(link.fd(), reinterpret_cast<sockaddr*>(&peer_.name), &peer_.bytes) != 0) peer_.bytes = 0;
}

void Reconnection::begin(const Link& link, std::chrono::seconds patience) {
    has_kept_address_ = was_closed_by_peer(link.fd());
    refused_since_.reset();
    // A tunnel may come back, and a home that has moved may be among strangers.
    limits_search_ = !is_loopback(peer_.name) && peer_.family() != AF_UNIX && has_its_address(link.fd());
    trying_ = true;
    frames_here_ = link.counters().frames_in;
    pause_ = kShortestPause;
    due_ = Clock::now();
    until_ = due_ + patience;
    try_again_in(0s);
}

// The clock goes on while a virtual machine is paused or a job is frozen. That time has not been used for trying.
void Reconnection::discount_sleep() {
    auto now = Clock::now();
    if (now - due_ <= kAttempt) return;
    until_ += now - std::exchange(due_, now);
    refused_since_.reset();
}

Reconnection::Clock::time_point Reconnection::deadline() const {
    return refused_since_ && limits_search_ && !other_ ? std::min(until_, *refused_since_ + kLongestSearch) : until_;
}

std::chrono::seconds Reconnection::time_left() const {
    return std::max(std::chrono::ceil<std::chrono::seconds>(deadline() - Clock::now()), 0s);
}

void Reconnection::try_again_in(std::chrono::nanoseconds time) {
    discount_sleep();
    due_ = Clock::now() + time;
    next_.ring_in(time);
}

void Reconnection::try_to_connect() {
    if (!trying_) return;
    if (attempt_fd() >= 0) {
        has_kept_address_ = false;
        refused_since_.reset();
    }
    drop_attempt();
    discount_sleep();
    if (other_) std::swap(peer_, *other_);
    if (Clock::now() >= deadline()) return give_up();
    try_again_in(std::min<std::chrono::nanoseconds>(kAttempt, until_ - Clock::now()));
    socket_.reset(socket(peer_.family(), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (!socket_) return failed(errno);
    send_unpaced(socket_.get());
    if (connect(socket_.get(), peer_.get(), peer_.bytes) == 0) return on_connected();
    if (errno != EINPROGRESS) return failed(errno);
    loop_.watch_writable(socket_.get(), [this] { on_connected(); });
}

void Reconnection::on_connected() {
    loop_.unwatch_writable(socket_.get());
    int code = 0;
    socklen_t size = sizeof code;
    if (getsockopt(socket_.get(), SOL_SOCKET, SO_ERROR, &code, &size) != 0) code = errno;
    if (code != 0) return failed(code);
    // The node is there, and may be slow to answer. A new attempt would only make it begin again.
    if (auto third = (until_ - Clock::now()) / 3; third > kAttempt) try_again_in(third);
    // Another user may have taken the address. The rightful tunnel can still come back.
    if (!key_ && !check_node_owner(socket_.get())) return failed(EACCES);
    auto greeting = whole_frame(FrameType::rejoin, JoinHello{.token = token_, .number = frames_here_});
    if (send(socket_.get(), greeting.data(), greeting.size(), MSG_NOSIGNAL) < 0) return failed(errno);
    answer_.clear();
    if (!key_) {
        channel_ = plain_channel(std::move(socket_), patience_s_);
        return loop_.watch_readable(channel_->fd(), [this] { on_answer(); });
    }
    auto secure = TlsChannel::with_secret(std::move(socket_), *key_, TlsSide::client, frames_here_, patience_s_);
    if (!secure) return failed(ENOMEM);
    auto& tls = **secure;
    channel_ = std::move(*secure);
    loop_.watch_readable(tls.fd(), [this, &tls] { on_handshake(tls); });
    on_handshake(tls);
}

// The daemon's refusal is plain, and so anybody on the way could forge it. But such a one could also keep the link down.
void Reconnection::on_handshake(TlsChannel& tls) {
    auto done = tls.shake_hands();
    if (!done && done.error().code == kRefusedInPlain) return on_refusal(done.error().what);
    if (!done) return failed(ECONNRESET);
    if (*done) loop_.watch_readable(tls.fd(), [this] { on_answer(); });
}

void Reconnection::on_refusal(const std::string& reason) {
    if (reason == job_has_ended_on(node_) || is_refusal_final()) return give_up();
    limits_search_ = false;  // Another node has its address, so it has probably moved.
    failed(kRefusedInPlain);
}

// What follows it belongs to the link, so that no byte more may be read.
void Reconnection::on_answer() {
    std::array<std::byte, kAnswerBytes> more;
    auto got = channel_->receive(more.data(), kAnswerBytes - answer_.size());
    if (got == -EAGAIN) return;
    if (got <= 0) return failed(ECONNRESET);
    answer_.insert(answer_.end(), more.begin(), more.begin() + got);
    if (answer_.size() < kAnswerBytes) return;
    auto header = Reader(answer_).get<FrameHeader>();
    auto there = decode<Rejoined>(View(answer_).subspan(sizeof header));
    if (header.type != static_cast<uint16_t>(FrameType::rejoined) || header.length != Rejoined::kBytes || !there)
        return give_up();
    loop_.unwatch_readable(channel_->fd());
    trying_ = false;
    other_.reset();
    joined_(std::move(channel_), there->frames);
}

void Reconnection::failed(int code) {
    const bool is_refused = code == ECONNREFUSED || code == kRefusedInPlain;
    refused_since_ = is_refused ? std::optional(refused_since_.value_or(Clock::now())) : std::nullopt;
    if (!is_refused && code != ECONNRESET && code != EPIPE) has_kept_address_ = false;
    drop_attempt();
    // A node that nobody listens for has ended, and its guests with it. But on this machine it may be a tunnel's end, which
    // comes back with the network.
    if ((code == ECONNREFUSED || code == ENOENT) && !is_loopback(peer_.name) && is_refusal_final()) return give_up();
    try_again_in(pause_);
    pause_ = std::min(pause_ * 2, kLongestPause);
}

bool Reconnection::is_refusal_final() {
    return !other_ && (has_kept_address_ || is_loopback(peer_.name) || !keeps_looking_());
}

void Reconnection::give_up() {
    drop_attempt();
    trying_ = false;
    given_up_();
}

// By a reset: what it has said must not reach the node when another one has been made.
void Reconnection::drop_attempt() {
    int fd = attempt_fd();
    if (fd < 0) return;
    loop_.unwatch_readable(fd);
    loop_.unwatch_writable(fd);
    linger at_once{1, 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
    socket_.reset();
    channel_.reset();
}

// ---- addresses ----

AddressWatch::AddressWatch(Loop& loop, std::function<void()> on_change)
    : loop_(loop), news_(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE)) {
    sockaddr_nl groups{};
    groups.nl_family = AF_NETLINK;
    groups.nl_groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
    if (bind(news_.get(), reinterpret_cast<sockaddr*>(&groups), sizeof groups) != 0) news_.reset();
    if (!news_) return;
    loop_.watch_readable(news_.get(), [this, on_change = std::move(on_change)] {
        char news[8192];                                    // that there are any is enough
        while (recv(news_.get(), news, sizeof news, 0) > 0 || errno == ENOBUFS) {}
        on_change();
    });
}

AddressWatch::~AddressWatch() {
    if (news_) loop_.unwatch_readable(news_.get());
}

bool has_its_address(int socket) {
    sockaddr_storage own{};
    socklen_t size = sizeof own;
    if (getsockname(socket, reinterpret_cast<sockaddr*>(&own), &size) != 0) return true;
    if (own.ss_family == AF_INET) reinterpret_cast<sockaddr_in&>(own).sin_port = 0;
    else if (own.ss_family == AF_INET6) reinterpret_cast<sockaddr_in6&>(own).sin6_port = 0;
    else return true;
    UniqueFd probe(::socket(own.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    return !probe || bind(probe.get(), reinterpret_cast<sockaddr*>(&own), size) == 0 || errno != EADDRNOTAVAIL;
}

}  // namespace omx
