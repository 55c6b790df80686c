// `--discover`: finds daemons on the local network by IPv4 multicast, on the interfaces where this one listens.
#pragma once
#include "policy/cluster/membership.h"
#include "remote/daemon/cluster/gossip_socket.h"

namespace omx {

class Discovery {
public:
    // Beacons leave by `gossip`, so that answers go there. `own` is its address.
    Discovery(Loop&, bool own_user_only, const GossipSocket& gossip, const UdpAddress& own, Membership&);

    // Without a seal it takes plain beacons.
    Status start(GossipSeal*);
    void tick(double now);

private:
    void on_beacon(const Datagram&, const UdpAddress& from);

    GossipSocket socket_;
    const GossipSocket& gossip_;
    UdpAddress own_;
    Membership& membership_;
    std::mt19937 random_{std::random_device()()};
    double now_ = 0, last_beacon_ = Peer::kNever, jitter_ = 1;
};

}  // namespace omx
