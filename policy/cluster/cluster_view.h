// The cluster as one home sees it: what gossip says of each node, and what this home has learned by using it.
#pragma once
#include "policy/cluster/load_ledger.h"
#include "policy/cluster/membership.h"
#include "policy/cluster/planner.h"
#include "protocol/cluster/daemon_messages.h"

namespace omx {

class ClusterView {
public:
    ClusterView(NodeId self, const Membership& membership, const LoadLedger& ledger)
        : self_(self), membership_(membership), ledger_(ledger) {}

    // Home, then the membership's peers in their order. `has_consent`: a job allows richer CPUs.
    [[nodiscard]] std::vector<Site> sites(double now, bool has_consent) const;
    // Empty if there is no such node.
    [[nodiscard]] std::optional<size_t> site_of(NodeId) const;
    [[nodiscard]] NodeId node_at(const std::string& address) const;
    [[nodiscard]] std::string name_of(NodeId) const;
    // Empty if the node can take guests of this home.
    [[nodiscard]] std::string why_unusable(const Peer&, double now, bool has_consent) const;
    // Leaves out nodes that have been gone for long.
    [[nodiscard]] bool is_listed(const Peer&, double now) const;
    [[nodiscard]] std::vector<NodeRow> rows(double now) const;

    // The time doubles with each failure in a row.
    void bar(NodeId, std::string reason, double now);
    void note_transfer(NodeId, float bytes, float seconds);
    void keep_at_home(bool keeps) { keeps_at_home_ = keeps; }

private:
    struct Experience {
        float bytes_per_s = Site().bytes_per_s;
        double barred_until = 0;
        std::string reason;
        int failures = 0;
    };
    Experience& experience_with(NodeId);

    NodeId self_;
    const Membership& membership_;
    const LoadLedger& ledger_;
    std::map<NodeId, Experience> experiences_;
    bool keeps_at_home_ = false;
};

}  // namespace omx
