// A home's side of load balancing: it plans moves for its own processes, and learns from how they turn out.
#pragma once
#include "policy/cluster/slot_broker.h"
#include "policy/cluster/snapshot.h"

namespace omx {

class Balancer {
public:
    struct Hooks {
        SendDatagram send;
        std::function<void(ClientId, const Proposal&)> propose;
        std::function<void(const std::string&)> log;
        HomeMemory::Measure measure_memory;
        std::function<void(const MoveEvent&)> event;
    };
    // `owner` says in the logs of other nodes whose processes these are.
    Balancer(NodeId self, std::string owner, Membership&, LoadLedger&, Hooks);

    void decide(double now);
    void on_report(ClientId, const Report&, double now);
    SlotGrant grant_slots(ClientId, const SlotRequest&, double now);
    void on_placed(const TaskPlaced&, double now);
    void on_traffic(const DataTraffic& traffic, double now) { history_.note_traffic(traffic, now); }
    DataTraffic traffic_of(int32_t pid, double now);
    void on_disconnect(ClientId client) { history_.disconnect(client), slots_.forget(client); }
    void on_verdict(NodeId from, const ClaimVerdict&, double now);
    void on_outcome(const MoveOutcome&, double now);

    [[nodiscard]] float demand_at_home() const { return history_.demand_at_home(); }
    [[nodiscard]] bool has_work() const { return !moves_.all().empty() || history_.has_live_processes(); }
    [[nodiscard]] const ClusterView& view() const { return view_; }
    [[nodiscard]] size_t moves_under_way() const { return moves_.all().size(); }
    void keep_at_home(bool keeps) { view_.keep_at_home(keeps); }
    Explanation why(int32_t pid, double now);

private:
    void expire_moves(double now);
    void watch_hosts(double now);
    void probe_if_stale(NodeId, double now);
    void usher(Snapshot&, double now);
    void balance(Snapshot&, double now);
    void begin(const PlannedMove&, Snapshot&, double now);
    void cancel(uint64_t move, const std::string& why, double now);
    std::vector<ProcessRecord*> release(const Move&, const std::string& error);

    NodeId self_;
    std::string owner_;
    Membership& membership_;
    LoadLedger& ledger_;
    Hooks hooks_;
    ClusterView view_;
    ProcessHistory history_;
    SlotBroker slots_;
    MoveTracker moves_;
    HomeMemory memory_;
    std::map<NodeId, double> probed_;
    double next_watch_ = 0, last_moving_ = Peer::kNever;
    bool has_away_ = false;
};

}  // namespace omx
