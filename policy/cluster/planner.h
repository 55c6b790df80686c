// Which process should move where. Pure functions of a snapshot; docs/cluster.md gives the reasons for the rules.
#pragma once
#include <span>
#include <string_view>
#include <vector>

#include "protocol/cluster/datagram.h"

namespace omx {

// A machine as one home sees it. The first site of a snapshot is that home.
struct Site {
    NodeId id = 0;
    float cpus = 1;
    float speed = 1;  // Relative to home.
    float load = 0;
    float outside = 0;
    float peak_load = 0;  // Of home only: the highest load of the last seconds.
    float round_trip_s = 0;
    float bytes_per_s = 1e8F;
    float free_bytes = 1e15F;
    float age_s = 0;  // Of these figures.
    bool usable = true;
};
constexpr size_t kHomeSite = 0;

// A process, or a group of processes that share memory.
struct Workload {
    size_t site = kHomeSite;
    float demand = 1;  // Runnable threads.
    float calls_per_cpu_s = 0;
    float bytes_per_cpu_s = 0;
    float memory_bytes = 0;
    float remaining_s = 0;
    bool resident = false;  // It has moved too recently to move for a mere gain.
    bool recalled = false;  // It has to go home, whatever that costs.
    NodeId avoided = 0;     // A move to this node has failed.
};

enum class MoveReason : uint8_t {
    // These move a process.
    faster,
    home_is_free,
    yields,
    does_io,
    recalled,
    // These do not.
    unusable,
    avoided,
    no_memory,
    in_use,
    idle,
    io_bound,
    not_overloaded,
    no_gain,
    too_costly,
    resident,
};
constexpr bool is_move(MoveReason reason) { return reason < MoveReason::unusable; }
std::string_view describe(MoveReason);

struct Assessment {
    MoveReason reason = MoveReason::no_gain;
    float gain_s = 0;
    float cost_s = 0;
};
Assessment assess(const Workload&, std::span<const Site>, size_t target);

struct PlannedMove {
    size_t workload = 0;
    size_t target = 0;
    Assessment assessment;
    float source_slack = 0;  // By how much the load at the source may be lower than in the snapshot.
    float target_slack = 0;  // By how much the load at the target may be higher.
    float source_load = 0;   // Both as assumed, after the earlier moves of this plan.
    float target_load = 0;
};
// Greedy, and linear in the number of sites. It leaves the sites with the loads that follow from its moves.
std::vector<PlannedMove> plan_moves(std::span<const Workload>, std::span<Site>, size_t max_moves);

bool is_overloaded(const Site&);
// The CPU share that one runnable thread gets there now.
float share_of(const Site&);
// Whether a node's own users are at work, so that guests get only the CPUs that those leave idle.
bool has_own_users(float outside);

}  // namespace omx
