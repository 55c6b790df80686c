// The nodes that one daemon knows of, kept fresh by gossip. It does no I/O and reads no clock: times are seconds.
#pragma once
#include <functional>
#include <map>
#include <memory>
#include <random>
#include <unordered_map>

#include "policy/cluster/planner.h"
#include "protocol/cluster/datagram.h"

namespace omx {

// Sends a message. The caller adds the sender's own load and description.
using SendDatagram = std::function<void(const UdpAddress&, Datagram::Body)>;

struct Peer {
    static constexpr double kNever = -1e9;
    NodeId id = 0;
    UdpAddress address;
    NodeState load;
    float round_trip_s = 0;  // 0: not measured yet.
    float checked_round_trip_s = 0;
    uint8_t probes_due = 0;
    double measured = kNever;   // When the node took these figures.
    double contacted = kNever;  // When a datagram last came from the node itself.
    // Copied from `fit`, because following that pointer for every peer would be most of the cost of a decision.
    bool fits = true, needs_consent = false;
    std::unique_ptr<NodeFit> fit;
};

class Membership {
public:
    static constexpr size_t kMaxPeers = 2048;
    using Judge = std::function<NodeFit(const NodeDescription&)>;

    Membership(NodeId self, uint64_t seed, SendDatagram, Judge, size_t max_peers = kMaxPeers);

    // An address to join by. It is retried for as long as the daemon runs.
    void add_seed(const UdpAddress&);
    // Does what is due. It should be called at least once a second.
    void tick(double now);
    // Learns from any datagram, and answers gossip and probes.
    void receive(const Datagram&, const UdpAddress& from, double now);
    void probe(const UdpAddress&, double now);
    // So much of a probe's round trip goes to signatures, which a guest's calls do not need.
    void set_signing_time(float seconds) { signing_s_ = seconds; }
    // Sends this node's state at once to some peers, which pass it on.
    void announce(double now);

    [[nodiscard]] const std::vector<Peer>& peers() const { return peers_; }
    [[nodiscard]] const Peer* find(NodeId) const;
    // Gossip takes longer to go round a bigger cluster, so the limit grows with it.
    [[nodiscard]] bool is_fresh(const Peer&, double now) const;

private:
    void gossip(const UdpAddress&, double now);
    void retry_lost(double now);
    void introduce(double now);
    [[nodiscard]] std::vector<GossipEntry> freshest(double now) const;
    [[nodiscard]] std::vector<const Peer*> select(const std::function<bool(const Peer&)>&) const;
    void merge(const std::vector<GossipEntry>&, const UdpAddress& from, double now);
    Peer* update(NodeId, const UdpAddress&, const NodeState&, double measured, bool is_direct);
    void remove(size_t index);

    NodeId self_;
    std::mt19937 random_;
    SendDatagram send_;
    Judge judge_;
    size_t max_peers_;
    std::vector<Peer> peers_;
    std::unordered_map<NodeId, size_t> by_id_;
    std::map<UdpAddress, NodeId> by_address_;
    std::vector<UdpAddress> seeds_;
    size_t next_seed_ = 0;
    double next_round_ = Peer::kNever;
    uint64_t rounds_ = 0;
    float signing_s_ = 0;
};

}  // namespace omx
