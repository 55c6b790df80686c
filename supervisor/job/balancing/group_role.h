// A supervisor's part in its group: it shows its node and load in the table, and decides for how long it keeps its
// link and itself. It owns the times of those decisions, and may call every component.
#pragma once
#include <map>

#include "protocol/event/alarm.h"
#include "supervisor/job/balancing/link_load.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct GroupRoleDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    const Tasks& tasks_;
    ProcessTable& table_;
    NodeSession& session_;
    Detacher& detacher_;
};

class GroupRole : GroupRoleDeps {
public:
    struct Hooks {
        // Whether a migration or a command still needs the link.
        std::function<bool()> is_link_busy;
        std::function<void()> close_link;
    };
    GroupRole(const GroupRoleDeps& deps, Hooks hooks)
        : GroupRoleDeps(deps), hooks_(std::move(hooks)), next_look_(loop_, [] {}) {}

    void join(MigrationRegistry&);
    // In each turn of the loop. False: the supervisor can exit.
    bool goes_on();
    void publish();
    // Whether new programs may start on its node.
    [[nodiscard]] bool is_open() const;
    // Whether it outlives its node, because the balancer can find another place for all its processes.
    [[nodiscard]] bool serves_balancer() const;

    // Both figures are of a moment, so only half of what is new in them counts.
    void on_node_load(unsigned runnable);
    // The CPU time of the worker's loop so far.
    void on_worker_time(uint64_t microseconds);
    void note_use();
    // The link is closed as soon as nothing is on the node.
    void wind_down() { is_winding_down_ = true; }
    // The node has refused a program.
    void pause();
    // A process has been handed over, and comes back if its move is refused.
    void await_return(HomePid, SupervisorId from);
    void end_return(HomePid pid) { lent_.erase(pid); }

private:
    [[nodiscard]] bool has_work() const;
    [[nodiscard]] float load() const;
    void describe_node(SupervisorRow&);
    void measure_link(SupervisorRow&);
    void close_idle_link();

    Hooks hooks_;

    bool has_described_node_ = false;
    struct Loan {
        SupervisorId to = kLeader;
        double until = 0;
    };
    std::map<HomePid, Loan> lent_;
    double used_at_ = monotonic_seconds();
    bool has_had_process_ = false, is_winding_down_ = false, has_let_go_ = false;
    BusyShare own_share_, worker_share_;
    double next_measurement_ = 0;
    uint64_t sent_bytes_ = 0;
    Alarm next_look_;  // It only wakes the loop.
};

}  // namespace omx
