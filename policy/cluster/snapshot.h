// The planner's input, made from what the daemon knows at one moment.
#pragma once
#include "policy/cluster/away_budgets.h"
#include "policy/cluster/cluster_view.h"
#include "policy/cluster/home_memory.h"
#include "policy/cluster/move_tracker.h"
#include "policy/cluster/process_history.h"

namespace omx {

// Processes that share memory, or one process.
struct MigrationGroup {
    std::vector<ProcessRecord*> members;
    ProcessUsage usage;  // Of all members.
    Workload workload;
    std::string held;     // Why it cannot move at all now. Empty: it is a candidate.
    std::string unknown;  // Why it can move only for memory: too little is known of its use of the CPU.

    [[nodiscard]] std::vector<AwayBudgets::Share> shares() const;
};

struct Snapshot {
    std::vector<Site> sites;
    std::map<uint64_t, MemoryOutlook> home_memory;  // By domain. The workloads point into it.
    std::vector<MigrationGroup> groups;
    AwayBudgets budgets;
};

Snapshot take_snapshot(const ClusterView&, const MoveTracker&, const HomeMemory&, ProcessHistory&, double now);

// Its reason is empty if nothing lasting keeps that process at home.
HomeReason reason_at_home(const Snapshot&, int32_t pid);

// What `omxsup why` shows.
Explanation explain(const Snapshot&, const ClusterView&, const Membership&, int32_t pid, double now);

}  // namespace omx
