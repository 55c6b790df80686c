// Finds a node with room for a checkpoint. The balancer cannot, because it moves processes only from nodes that answer.
// It owns the daemon's last list of nodes, and what has happened at each since.
#pragma once
#include <map>

#include "protocol/cluster/daemon_socket.h"

namespace omx {

class SpareNodes {
public:
    struct Need {
        uint64_t bytes = 0;
        PlacementRules rules;
        bool allows_richer_cpus = false;
    };
    explicit SpareNodes(Loop& loop) : loop_(loop) {}

    // Asks for a new list if the last one is old. False while the answer is awaited, which wakes the loop.
    bool refresh(const std::string& daemon);
    [[nodiscard]] Result<NodeRow> choose(const Need&) const;
    // The node is passed over for a time that doubles with each failure.
    void note_failure(const std::string& name, std::string why);
    // Likewise for as long as a dead node may still seem usable.
    void pass_over(const std::string& name);
    void note_arrival(const std::string& name, uint64_t bytes);
    // How long the node may make no progress. That grows too, since it may have big files to fetch over a slow link.
    [[nodiscard]] double patience_with(const std::string& name) const;

private:
    struct History {
        int failures = 0;
        std::string last_failure;
        double barred_until = 0, arrived_at = 0;
        uint64_t arrived_bytes = 0;
    };
    [[nodiscard]] History history_of(const std::string& name) const;
    [[nodiscard]] double spare_bytes(const NodeRow&) const;

    Loop& loop_;
    std::optional<DaemonChannel> channel_;
    std::optional<std::vector<NodeRow>> nodes_;
    double asked_at_ = 0;
    std::map<std::string, History> histories_;
};

}  // namespace omx
