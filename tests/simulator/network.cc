#include "tests/simulator/network.h"

#include <stdexcept>

namespace omx::sim {

UdpAddress address_of(size_t node) {
    auto byte = [node](int shift) { return static_cast<uint8_t>(node >> shift); };
    return {{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 10, byte(16), byte(8), byte(0)}, kDefaultPort};
}

size_t node_at(const UdpAddress& address) {
    return size_t{address.ip[13]} << 16 | size_t{address.ip[14]} << 8 | address.ip[15];
}

void Network::send(size_t from, const UdpAddress& to, const Datagram& datagram) {
    auto target = node_at(to);
    std::optional<Datagram> copy;
    if (encodes) {
        auto bytes = datagram.encode();
        bytes_sent_ += bytes.size();
        copy = Datagram::decode(bytes);
    } else {
        copy = datagram;
    }
    if (!copy) throw std::logic_error("a member has sent a datagram that the decoder refuses");
    if ((from < partition) != (target < partition) || world_.random.chance(loss)) return;
    world_.clock.after(kLatencyS,
                       [this, from, target, sent = std::move(*copy)] { deliver_(target, sent, address_of(from)); });
}

}  // namespace omx::sim
