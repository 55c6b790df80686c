#include "remote/daemon/cluster/gossip_socket.h"
#include "protocol/base/clocks.h"
#include "protocol/security/gossip_seal.h"

#include "protocol/transport/link.h"

namespace omx {

Status GossipSocket::bind(const Endpoint& at) {
    UniqueFd socket(::socket(at.family(), SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    auto address = UdpAddress::of(at);
    int is_shared = !address.is_unicast() && !address.is_wildcard();
    if (!socket || setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &is_shared, sizeof is_shared) < 0 ||
        ::bind(socket.get(), at.get(), at.bytes) < 0)
        return fail_errno(fmt::format("can't use UDP port {} for gossip", address.port));
    family_ = at.family();
    is_multicast_ = is_shared;
    socket_.watch(std::move(socket), [this] { on_readable(); });
    return {};
}

void GossipSocket::send_bytes(const UdpAddress& to, View bytes) const {
    if (auto endpoint = to.endpoint(family_))
        sendto(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT, endpoint->get(), endpoint->bytes);
}

// The seal takes the room of some entries, and makes the padding needless: only members get an answer.
void GossipSocket::send(const UdpAddress& to, const Datagram& datagram) const {
    static constexpr size_t kSealedEntries = 14;
    if (!seal_) return send_bytes(to, datagram.encode());
    auto shorter = datagram;
    std::visit(
        [](auto& body) {
            if constexpr (requires { body.entries; })
                body.entries.resize(std::min(body.entries.size(), kSealedEntries));
        },
        shorter.body);
    seal_->send(to, shorter.encode(Datagram::Padding::none));
}

std::optional<Datagram> GossipSocket::open(View bytes, const UdpAddress& from) {
    if (!seal_) {
        auto datagram = Datagram::decode(bytes);
        return datagram && (!own_user_only_ || is_udp_socket_of(geteuid(), from.ip, from.port)) ? datagram
                                                                                                : std::nullopt;
    }
    constexpr double kRise = 1.05;
    double began = monotonic_seconds();
    auto opened = is_multicast_ ? seal_->open_beacon(bytes, began) : seal_->open(bytes, from, began);
    if (!opened) return std::nullopt;
    double took_s = monotonic_seconds() - began;
    verifying_s_ = verifying_s_ > 0 ? std::min(took_s, verifying_s_ * kRise) : took_s;
    auto datagram = Datagram::decode(opened->payload, Datagram::Padding::none);
    if (datagram) datagram->description.submits_only = opened->role != MemberRole::node;
    return datagram;
}

float GossipSocket::signing_time() const {
    constexpr double kSigningPerVerifying = 0.5;
    return static_cast<float>(2 * verifying_s_ * (1 + kSigningPerVerifying));
}

void GossipSocket::on_readable() {
    constexpr int kPerTurn = 32;  // A flood must leave the daemon time for its jobs.
    std::array<std::byte, GossipSeal::kMaxBytes + 1> bytes;
    for (int i = 0; i < kPerTurn; i++) {
        Endpoint from{.name = {}, .bytes = sizeof from.name};
        auto got = recvfrom(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT,
                            reinterpret_cast<sockaddr*>(&from.name), &from.bytes);
        if (got < 0) return;
        auto sender = UdpAddress::of(from);
        if (!sender.is_unicast()) continue;
        if (auto datagram = open(View(bytes).first(static_cast<size_t>(got)), sender)) handler_(*datagram, sender);
    }
}

}  // namespace omx
