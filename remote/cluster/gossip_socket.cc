#include "remote/cluster/gossip_socket.h"

#include "protocol/transport/link.h"

namespace omx {

Status GossipSocket::bind(const Endpoint& at) {
    UniqueFd socket(::socket(at.family(), SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    auto address = UdpAddress::of(at);
    int is_shared = !address.is_unicast() && !address.is_wildcard();
    if (!socket || setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &is_shared, sizeof is_shared) < 0 ||
        ::bind(socket.get(), at.get(), at.bytes) < 0)
        return fail_errno(fmt::format("can't use UDP port {} for gossip", address.port));
    socket_ = std::move(socket);
    family_ = at.family();
    loop_.watch_readable(socket_.get(), [this] { on_readable(); });
    return {};
}

void GossipSocket::send(const UdpAddress& to, const Datagram& datagram) const {
    auto endpoint = to.endpoint(family_);
    if (!endpoint) return;
    auto bytes = datagram.encode();
    sendto(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT, endpoint->get(), endpoint->bytes);
}

void GossipSocket::on_readable() {
    constexpr int kPerTurn = 32;  // A flood must leave the daemon time for its jobs.
    std::array<std::byte, kMaxDatagramBytes + 1> bytes;
    for (int i = 0; i < kPerTurn; i++) {
        Endpoint from{.name = {}, .bytes = sizeof from.name};
        auto got = recvfrom(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT,
                            reinterpret_cast<sockaddr*>(&from.name), &from.bytes);
        if (got < 0) return;
        auto datagram = Datagram::decode(View(bytes).first(static_cast<size_t>(got)));
        auto sender = UdpAddress::of(from);
        if (!datagram || !sender.is_unicast()) continue;
        if (!own_user_only_ || is_udp_socket_of(geteuid(), sender.ip, sender.port)) handler_(*datagram, sender);
    }
}

}  // namespace omx
