// What daemons say to each other over UDP. docs/cluster.md describes the exchanges.
#pragma once
#include "protocol/cluster/udp_address.h"
#include "protocol/wire/frames.h"

namespace omx {

constexpr uint16_t kDefaultPort = 7117;
// Counted apart from kProtocolVersion, so that `omxsup nodes` can show a node of another release.
constexpr uint16_t kGossipVersion = 1;
constexpr size_t kMaxDatagramBytes = 1400;
constexpr size_t kMaxGossipEntries = 20;
constexpr size_t kMaxNodeNameBytes = 64;
constexpr size_t kMaxLentCpuWords = 16;
constexpr size_t kMaxClaimTextBytes = 250;
constexpr float kMaxClaimDemand = 1 << 15;

// Drawn at random each time a daemon starts.
using NodeId = uint64_t;

struct NodeState {
    float load = 0;     // Runnable threads on its CPUs, corrected for the moves that it has agreed to.
    float outside = 0;  // The part of the load that is neither a guest nor a balanced process.
    float speed = 1;    // Of one CPU.
    uint16_t cpus = 1;
    uint16_t guests = 0;
    uint32_t free_mib = 0;
    bool leaving = false;
    OMX_FIELDS(load, outside, speed, cpus, guests, free_mib, leaving)
};

// What never changes while a daemon runs.
struct NodeDescription {
    std::string name;
    uint32_t protocol = kProtocolVersion;
    CpuFeatures cpu{};
    std::vector<uint64_t> lent_cpus;  // A CpuSet's words. Empty: guests may use every CPU that it lends.
    OMX_FIELDS(name, protocol, cpu, lent_cpus)
};

struct GossipEntry {
    static constexpr double kAgeUnitS = 1.0 / 16;
    NodeId id = 0;
    UdpAddress address;
    uint16_t age = 0;
    NodeState load;
    OMX_FIELDS(id, address, age, load)
};

// Answered by a GossipReply. It is padded to the full size, so a forged sender gains no amplification.
struct Gossip {
    uint64_t sent_us = 0;
    std::vector<GossipEntry> entries;
    OMX_FIELDS(sent_us, entries)
};

// Asks for the receiver's load and description alone. Answered by a GossipReply without entries.
struct GossipProbe {
    uint64_t sent_us = 0;
    OMX_FIELDS(sent_us)
};

struct GossipReply {
    uint64_t sent_us = 0;  // Of the question, by the clock of the daemon that asked.
    std::vector<GossipEntry> entries;
    OMX_FIELDS(sent_us, entries)
};

// Home asks the target of a move to admit it, and the source to release it. Answered by a ClaimVerdict.
struct Claim {
    uint64_t move = 0;
    bool arrives = false;
    float demand = 0;  // Runnable threads.
    float bound = 0;   // The move is worthwhile up to this load at the target, or down to it at the source.
    float memory_mib = 0;
    float lease_s = 0;
    std::string text;  // Who, what and why, for the node's log.
    OMX_FIELDS(move, arrives, demand, bound, memory_mib, lease_s, text)
};

struct ClaimVerdict {
    uint64_t move = 0;
    bool granted = false;
    OMX_FIELDS(move, granted)
};

// The move that a Claim was for is over.
struct Settlement {
    uint64_t move = 0;
    bool moved = false;
    OMX_FIELDS(move, moved)
};

struct Datagram {
    using Body = std::variant<Gossip, GossipProbe, GossipReply, Claim, ClaimVerdict, Settlement>;
    NodeId sender = 0;
    NodeState load;
    NodeDescription description;
    Body body;
    OMX_FIELDS(sender, load, description, body)

    [[nodiscard]] Bytes encode() const;
    // Empty for anything but one whole, plausible datagram of our version.
    static std::optional<Datagram> decode(View);
};

}  // namespace omx
