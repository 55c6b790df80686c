// A home's side of load balancing: it plans moves for its own processes, and learns from how they turn out.
#pragma once
#include "policy/cluster/home_service.h"
#include "policy/cluster/snapshot.h"
#include "policy/cluster/task_queue.h"

namespace omx {

class Balancer {
public:
    struct Hooks {
        SendDatagram send;
        std::function<void(ClientId, const Proposal&)> propose;
        std::function<void(const std::string&)> log;
        HomeMemory::Measure measure_memory;
        std::function<void(const MoveEvent&)> event;
        std::function<void(ClientId, const TaskVerdict&)> answer;
    };
    // `owner` says in the logs of other nodes whose processes these are.
    Balancer(NodeId self, std::string owner, Membership&, LoadLedger&, Hooks);

    void decide(double now);
    void on_report(ClientId, const Report&, double now);
    void on_details(ClientId, const ReportDetails&);
    void on_tasks(ClientId, uint32_t user, const TaskNews&, double now);
    void on_traffic(const DataTraffic& traffic, double now) { history_.note_traffic(traffic, now); }
    DataTraffic traffic_of(int32_t pid, double now);
    void on_disconnect(ClientId client) { history_.disconnect(client), queue_.forget(client); }
    void on_verdict(NodeId from, const ClaimVerdict&, double now);
    void on_outcome(const MoveOutcome&, double now);

    [[nodiscard]] float demand_at_home() const { return history_.demand_at_home(); }
    [[nodiscard]] bool has_work() const {
        return !moves_.all().empty() || history_.has_live_processes() || queue_.has_waiting();
    }
    [[nodiscard]] const ClusterView& view() const { return view_; }
    [[nodiscard]] size_t moves_under_way() const { return moves_.all().size(); }
    void keep_at_home(bool keeps) { view_.keep_at_home(keeps); }
    void place_tasks(bool places) { places_tasks_ = places; }
    Explanation why(int32_t pid, double now);
    HomeReason why_at_home(int32_t pid, double now) { return reason_at_home(snapshot(now), pid); }

private:
    Snapshot snapshot(double now);
    void serve_tasks(double now);
    void note_placed(const TaskQueue::Decision&, NodeId, double now);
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
    RunningTasks running_;
    TaskQueue queue_{running_};
    HomeService service_;
    MoveTracker moves_;
    HomeMemory memory_;
    std::map<NodeId, double> probed_;
    double next_watch_ = 0, served_ = 0, last_moving_ = Peer::kNever;
    bool has_away_ = false, places_tasks_ = true;
};

}  // namespace omx
