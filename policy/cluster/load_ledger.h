// A node's own load: recent samples, and the moves that it has agreed to but cannot measure yet.
#pragma once
#include <deque>
#include <map>

#include "policy/memory/memory_gauge.h"
#include "protocol/cluster/datagram.h"

namespace omx {

class LoadLedger {
public:
    static constexpr size_t kMaxClaims = 4096;
    static constexpr float kMaxLeaseS = 3600;

    // `measured.load` and `measured.outside` are raw samples.
    void record(const NodeState& measured, double now);
    void record_memory(const MemoryStatus& for_guests, double now) { memory_.record(for_guests, now); }
    // All three are as if every granted move were over. A move has to pay off with the lasting load at its source and
    // the current one at its target, which is never lower. So a stray sample can delay a move, but not cause one.
    [[nodiscard]] NodeState current() const;
    [[nodiscard]] float lasting_load() const;
    [[nodiscard]] float peak_load() const;

    // Counts the move at once if it is still worthwhile. This keeps stale gossip from causing a herd.
    bool grant(NodeId home, const Claim&, double now);
    // Counts it in any case.
    void reserve(NodeId home, const Claim&, double now);
    // Returns the claim that this ends, if there was one.
    std::optional<Claim> settle(NodeId home, const Settlement&, double now);
    [[nodiscard]] const MemoryGauge& memory() const { return memory_; }
    [[nodiscard]] bool has_claims() const { return !claims_.empty(); }

private:
    struct Sample {
        double time;
        float load, outside;
    };
    struct Granted {
        Claim claim;
        double expires;
    };
    [[nodiscard]] float claimed_load() const;
    [[nodiscard]] float lasting_outside() const;
    [[nodiscard]] bool admits(const Claim&) const;
    [[nodiscard]] bool releases(const Claim&) const;

    NodeState latest_;
    MemoryGauge memory_;
    std::deque<Sample> samples_;
    std::map<std::pair<NodeId, uint64_t>, Granted> claims_;
};

}  // namespace omx
