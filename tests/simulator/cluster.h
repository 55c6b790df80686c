// Runs one real ClusterMember on each machine of a world, and drives it as the daemon does.
#pragma once
#include "policy/cluster/member.h"
#include "tests/simulator/network.h"
#include "tests/simulator/supervisor.h"

namespace omx::sim {

class Cluster {
public:
    // Every daemon starts within a second, and joins by the address of node 0.
    explicit Cluster(World&, size_t max_peers = Membership::kMaxPeers);
    Cluster(const Cluster&) = delete;
    Cluster& operator=(const Cluster&) = delete;

    // These affect the daemon alone. Each start draws a new id.
    void start(size_t node);
    void crash(size_t node) { nodes_[node].member.reset(); }

    // For a job whose tasks pass the queue.
    using OnAdmitted = std::function<void(int32_t pid, size_t node)>;
    ClientId connect(OnAdmitted);

    [[nodiscard]] MemoryStatus memory_of(size_t node) const;
    ClusterMember& member(size_t node) { return *nodes_[node].member; }
    [[nodiscard]] NodeId id_of(size_t node) const { return nodes_[node].id; }

    Network network;
    double spikes = 0;                 // The chance that a load sample catches one or two short-lived threads.
    double dips = 0;                   // The chance that it misses one thread of a job.
    bool blames_nodes = false;         // A failed move is reported as the node's fault.
    std::deque<std::string> refusals;  // The answers to the next proposals.
    std::function<void(const std::string&)> log = [](const std::string&) {};

private:
    struct Node {
        Supervisor supervisor;
        std::unique_ptr<ClusterMember> member;
        NodeId id = 0;
        bool reports = false;
        int spikes_in_a_row = 0;
    };
    NodeState sample(size_t node);
    void tick(size_t node, NodeId);
    void adopt(Job&);
    void report(size_t node);
    void propose(size_t node, const Proposal&);

    World& world_;
    size_t max_peers_;
    std::deque<Node> nodes_;
    std::unordered_map<std::string, size_t> by_address_;
    std::map<ClientId, OnAdmitted> streams_;
};

}  // namespace omx::sim
