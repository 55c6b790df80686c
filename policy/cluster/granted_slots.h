// A job's side of its slots: where a new task goes, given the daemon's last grant and the job's present loads.
#pragma once
#include <deque>
#include <functional>

#include "policy/cluster/planner.h"
#include "protocol/cluster/daemon_messages.h"

namespace omx {

// The task that a program's earlier runs predict.
Workload workload_of(const ProgramRun&, PlacementRules);

class GrantedSlots {
public:
    // The job's load on a node. Empty: it cannot use that node now.
    using LoadAt = std::function<std::optional<float>(const NodeSlots&)>;
    struct Choice {
        const NodeSlots* node = nullptr;  // Null: home. It is valid until the next grant.
        Assessment assessment;            // For home, the reason says why.
        bool wants_more = false;          // Home is full, and another grant might help.
    };

    void replace(SlotGrant);
    // Empty before the first one.
    [[nodiscard]] const std::optional<SlotGrant>& grant() const { return grant_; }
    // The task is a part of no load yet. `cost_s` is what it costs to get it to a node.
    Choice choose(const Workload&, float cost_s, float load_at_home, const LoadAt&, double now);

private:
    // A node's free memory does not show its newest tasks yet.
    struct Recent {
        double placed;
        std::string address;
        float bytes;
    };
    [[nodiscard]] float unseen_bytes(const NodeSlots&, float load) const;

    std::optional<SlotGrant> grant_;
    std::vector<NodeFit> fits_;
    std::deque<Recent> recent_;
};

}  // namespace omx
