// Everything that one daemon decides as a member of a cluster. It does no I/O and reads no clock, so the daemon and the
// simulator run the same code. Times are seconds.
#pragma once
#include "policy/cluster/balancer.h"

namespace omx {

class ClusterMember {
public:
    struct Setup {
        NodeId id = 0;
        NodeDescription description;
        std::string user;
        size_t max_peers = Membership::kMaxPeers;
    };
    // None of these may call back into the member.
    struct Hooks {
        std::function<void(const UdpAddress&, const Datagram&)> send;
        std::function<void(ClientId, const Proposal&)> propose;
        std::function<void(const std::string&)> log;
        Membership::Judge judge;
        HomeMemory::Measure measure_memory = [](int32_t) { return MemoryStatus(); };
        std::function<void(const MoveEvent&)> event = [](const MoveEvent&) {};
        std::function<void(ClientId, const TaskVerdict&)> answer = [](ClientId, const TaskVerdict&) {};
    };
    ClusterMember(Setup, Hooks);
    ClusterMember(const ClusterMember&) = delete;
    ClusterMember& operator=(const ClusterMember&) = delete;

    // `measured.outside` is all of the load but the guests'. Returns the time until the next tick.
    double tick(NodeState measured, const MemoryStatus& for_guests, double now);
    void receive(const Datagram&, const UdpAddress& from, double now);
    // Adds this node's load and description.
    void send(const UdpAddress&, Datagram::Body);
    // From now on it admits nobody, and says so.
    void leave(double now);
    void set_modes(NodeModes, Closure, double now);
    void set_description(NodeDescription description) { setup_.description = std::move(description); }

    Membership& membership() { return membership_; }
    Balancer& balancer() { return balancer_; }
    [[nodiscard]] NodeList nodes(double now) const;

private:
    Setup setup_;
    Hooks hooks_;
    LoadLedger ledger_;
    Membership membership_;
    Balancer balancer_;
    NodeState measured_;
    bool is_quiet_ = false;
};

}  // namespace omx
