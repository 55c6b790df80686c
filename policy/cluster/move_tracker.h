// The moves of one home, from the plan to their end. A move is proposed once both of its ends have agreed to it.
#pragma once
#include "policy/cluster/load_ledger.h"
#include "policy/cluster/membership.h"
#include "policy/cluster/planner.h"

namespace omx {

struct Move {
    struct End {
        NodeId node = 0;
        UdpAddress address;
        Claim claim;
        bool granted = false;
    };
    End source, target;
    std::vector<int32_t> pids;  // The first one is named in the proposal.
    MoveReason reason = MoveReason::faster;
    bool proposed = false;
    double deadline = 0;
};

class MoveTracker {
public:
    MoveTracker(NodeId self, LoadLedger& ledger, SendDatagram send)
        : self_(self), ledger_(ledger), send_(std::move(send)) {}

    // Claims both ends. The claims' `move` fields are set here, and that number is returned.
    uint64_t begin(Move, double now);
    // A claim or its verdict may have been lost. A node counts a repeated claim once.
    void repeat_unanswered();
    // Returns the move if that was the last answer that it needed.
    Move* on_granted(NodeId from, uint64_t move, double now);
    // Ends a move, and settles its claims.
    std::optional<Move> finish(uint64_t move, bool moved, double now);

    [[nodiscard]] const std::map<uint64_t, Move>& all() const { return moves_; }
    [[nodiscard]] bool awaits(NodeId from, uint64_t move) const;
    [[nodiscard]] std::vector<uint64_t> overdue(double now) const;

private:
    NodeId self_;
    LoadLedger& ledger_;
    SendDatagram send_;
    std::map<uint64_t, Move> moves_;
    uint64_t last_ = 0;
};

}  // namespace omx
