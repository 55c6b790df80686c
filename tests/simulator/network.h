// Carries datagrams between simulated nodes, with delay, loss and partitions.
#pragma once
#include "protocol/cluster/datagram.h"
#include "tests/simulator/world.h"

namespace omx::sim {

UdpAddress address_of(size_t node);
size_t node_at(const UdpAddress&);

class Network {
public:
    using Deliver = std::function<void(size_t to, const Datagram&, const UdpAddress& from)>;

    Network(World& world, Deliver deliver) : world_(world), deliver_(std::move(deliver)) {}

    void send(size_t from, const UdpAddress& to, const Datagram&);
    // Counts only while `encodes` is set.
    [[nodiscard]] size_t bytes_sent() const { return bytes_sent_; }

    double loss = 0;
    size_t partition = 0;  // Nodes below this one cannot reach the others.
    bool encodes = true;   // Big runs save the time.

private:
    World& world_;
    Deliver deliver_;
    size_t bytes_sent_ = 0;
};

}  // namespace omx::sim
