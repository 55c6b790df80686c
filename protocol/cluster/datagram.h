// What daemons say to each other over UDP. docs/internals/balancer.md describes the exchanges.
#pragma once
#include "protocol/cluster/node_control.h"
#include "protocol/transport/udp_address.h"
#include "protocol/wire/frames.h"

namespace omx {

// Counted apart from kProtocolVersion, so that `omxsup nodes` can show a node of another release.
constexpr uint16_t kGossipVersion = 2;
constexpr size_t kMaxDatagramBytes = 1400;
constexpr size_t kMaxGossipEntries = 20;
constexpr size_t kMaxNodeNameBytes = 64;
constexpr size_t kMaxClaimTextBytes = 250;
constexpr size_t kMaxVersionBytes = 32;
constexpr float kMaxClaimDemand = 1 << 15;

// Drawn at random each time a daemon starts.
using NodeId = uint64_t;

struct NodeState {
    float load = 0;     // Runnable threads on its CPUs, corrected for the moves that it has agreed to.
    float outside = 0;  // The part of the load that is neither a guest nor a balanced process.
    float speed = 1;    // Of one CPU.
    uint16_t cpus = 1;
    uint16_t guests = 0;
    uint32_t free_mib = 0;  // For guests. This and the next three are a MemoryOutlook.
    uint16_t reserve_mib = 0;
    uint16_t growth_mib_s = 0;
    uint8_t trend_s = 0;
    bool leaving = false;
    Closure closure = Closure::open;
    bool keeps_guests = false;  // The balancer is to move none away.
};

// What seldom changes while a daemon runs.
struct NodeDescription {
    std::string name;
    uint32_t protocol = kProtocolVersion;
    CpuFeatures cpu{};
    uint32_t pid_max = 0;        // The greatest pid that a process of this machine can have.
    uint32_t guest_pid_max = 0;  // The greatest that a guest can have.
    uint32_t job_mib = 0;        // The most memory that one job may use here. 0: no limit.
    uint32_t total_mib = 0;
    bool submits_only = false;  // Not sent: the receiver takes it from the sender's admission.
    OMX_FIELDS(name, protocol, cpu, pid_max, guest_pid_max, job_mib, total_mib)
};

struct GossipEntry {
    static constexpr double kAgeUnitS = 1.0 / 16;
    NodeId id = 0;
    UdpAddress address;
    uint16_t age = 0;
    NodeState load;
};

// Answered by a GossipReply. It is padded to the full size, so a forged sender gains no amplification.
struct Gossip {
    uint64_t sent_us = 0;
    std::vector<GossipEntry> entries;
};

// Asks for the receiver's load and description alone. Answered by a GossipReply without entries.
struct GossipProbe {
    uint64_t sent_us = 0;
};

struct GossipReply {
    uint64_t sent_us = 0;  // Of the question, by the clock of the daemon that asked.
    std::vector<GossipEntry> entries;
};

// Home asks the target of a move to admit it, and the source to release it. Answered by a ClaimVerdict.
struct Claim {
    uint64_t move = 0;
    bool arrives = false;
    float demand = 0;  // Runnable threads.
    float bound = 0;   // The move is worthwhile up to this load at the target, or down to it at the source.
    float memory_mib = 0;
    float growth_mib_s = 0;
    bool ignores_load = false;  // The move is for memory, or an eviction.
    float shortage_in_s = 0;    // The source agrees only if it is short of memory by then. 0: it agrees anyway.
    float lease_s = 0;
    std::string text;  // Who, what and why, for the node's log.
};

struct ClaimVerdict {
    uint64_t move = 0;
    bool granted = false;
};

// The move that a Claim was for is over.
struct Settlement {
    uint64_t move = 0;
    bool moved = false;
};

// The sender's release, as in "0.4.0".
struct VersionNote {
    std::string version;
    bool asks = false;  // For the receiver's.
};

struct Datagram {
    using Body = std::variant<Gossip, GossipProbe, GossipReply, Claim, ClaimVerdict, Settlement, VersionNote>;
    NodeId sender = 0;
    NodeState load;
    NodeDescription description;
    Body body;

    enum class Padding { of_gossip, none };
    [[nodiscard]] Bytes encode(Padding = Padding::of_gossip) const;
    // Empty for anything but one whole, plausible datagram of our version.
    static std::optional<Datagram> decode(View, Padding = Padding::of_gossip);
};

}  // namespace omx
