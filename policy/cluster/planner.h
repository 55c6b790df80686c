// Which process should move where. Pure functions of a snapshot; docs/reference/cluster.md gives the reasons for the
// rules.
#pragma once
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "policy/memory/memory_gauge.h"
#include "policy/pipelines/pipeline.h"
#include "policy/rules/program_rules.h"
#include "protocol/cluster/datagram.h"
#include "protocol/cluster/task_messages.h"

namespace omx {

// What follows from a node's description for the guests of this home.
struct NodeFit {
    std::string name;
    std::string obstacle;        // Empty: they can run there.
    bool needs_consent = false;  // The obstacle is none for a job that allows richer CPUs.
    CpuFeatures cpu{};
    float job_bytes = 0;  // The most that one job may use there. 0: no limit.
    uint32_t total_mib = 0;
    std::string address;
};

// What guests take of their home.
struct Service {
    float bytes_per_s = 0, cpus = 0;
    void operator+=(const Service& more) { bytes_per_s += more.bytes_per_s, cpus += more.cpus; }
};
// Beyond this share of home's link or CPUs, another guest would mostly slow the others.
constexpr float kMostServed = 0.8F;

// A machine as one home sees it. The first site of a snapshot is that home.
struct Site {
    NodeId id = 0;
    float cpus = 1;
    float speed = 1;  // Relative to home.
    float load = 0;
    float outside = 0;
    float peak_load = 0;  // Of home only: the highest load of the last seconds.
    float round_trip_s = 0;
    float bytes_per_s = kUsualBytesPerS;
    MemoryOutlook memory;  // Of a node. At home each workload has its own.
    float age_s = 0;       // Of these figures.
    bool usable = true;
    const NodeFit* fit = nullptr;  // Null: the node has not described itself yet.
    bool keeps_processes = false;  // Its owner wants none moved away.
    bool needs_link = false;       // The job in question has none to it yet.
    float recent_load = 0;         // This home's processes there that have computed a moment ago, and may go on.
    float promised_bytes = 0;      // To tasks that have not taken them yet. They are no room, but no shortage either.
    Service served;                // This and the next are of home only.
    float link_limit = INFINITY;
    std::map<uint64_t, int> families;  // How many processes of each lineage share memory there.

    [[nodiscard]] int members_of(uint64_t lineage) const {
        return families.contains(lineage) ? families.at(lineage) : 0;
    }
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
    bool resident = false;     // It has moved too recently to move for a mere gain.
    bool recalled = false;     // It has to go home, whatever that costs.
    float reserved_bytes = 0;  // It is expected to grow to this size.
    float lost_s = 0;          // By being away, less its recent gains.
    NodeId avoided = 0;        // A move to this node has failed.
    float growth = 0;          // Of its memory, in bytes a second.
    bool is_evicted = false;
    NodeId fled = 0;  // It has left this place for memory.
    bool allows_richer_cpus = false;
    std::vector<CpuFeatures> suspects;
    uint64_t domain = 0;
    MemoryOutlook* home_memory = nullptr;  // Shared by the workloads of that domain. Null: not known.
    PlacementRules rules;
    std::vector<std::pair<size_t, float>> data;  // Sites with files that it uses, and bytes for each CPU second.
    std::shared_ptr<PipelineLayout> pipeline;    // Shared by its stages. Null: it is none.
    size_t stage = 0;
    uint64_t lineage = 0;
    float shared_bytes = 0;           // The part of its memory that it has in common with the others of that lineage.
    bool is_hard_to_protect = false;  // As in ProcessDetail.
};

// A family's common pages are on each machine once. So a fork may take and free less memory than it has.
float bytes_taken(const Workload&, std::span<const Site>, size_t target);
float bytes_freed(const Workload&, std::span<const Site>);

enum class MoveReason : uint8_t {
    // These move a process.
    faster,
    placed,
    to_data,
    home_is_free,
    yields,
    does_io,
    recalled,
    short_of_memory,
    evicted,
    // These do not.
    unusable,
    forbidden,
    richer_cpu,
    lacks_instruction,
    over_job_limit,
    no_node,
    kept,
    no_forecast,
    link_full,
    home_busy,
    avoided,
    no_memory,
    in_use,
    idle,
    io_bound,
    many_bytes,
    not_overloaded,
    no_gain,
    near_data,
    too_costly,
    resident,
};
constexpr bool is_move(MoveReason reason) { return reason < MoveReason::unusable; }
constexpr bool is_for_memory(MoveReason reason) {
    return reason == MoveReason::short_of_memory || reason == MoveReason::evicted;
}
std::string_view describe(MoveReason);
// For a process that stays at home for that reason.
Bottleneck bottleneck_of(MoveReason, std::span<const Site>);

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
    float shortage_in_s = 0;  // It is needed only if the source is short of memory by then.
    Service service;
};
// Greedy, and linear in the number of sites. It leaves the sites with the loads that follow from its moves.
std::vector<PlannedMove> plan_moves(std::span<const Workload>, std::span<Site>, size_t max_moves);

// For a task that has just begun, and is not a part of any load yet. The target is its own site if it stays.
PlannedMove plan_placement(const Workload&, std::span<const Site>, float cost_s);

// How long these calls take from that node at least, and how much of home's CPU time.
float least_wait_s(float calls, float bytes, const Site&);
float service_s(float calls, float bytes);
// For a workload at home, if it went there.
Service service_for(const Workload&, std::span<const Site>, size_t target);

// Updates the loads and outlooks of both ends, what home serves, and the layout of its pipeline.
void apply_move(const Workload&, std::span<Site>, size_t target);

// A move for memory accepts a fuller target than one for CPU time, so that balancing never causes ushering.
enum class Urgency { cpu_time, memory };
// Why it cannot go there at all, whatever the loads are.
std::optional<MoveReason> obstacle_at(const Workload&, std::span<const Site>, size_t target, Urgency);
const MemoryOutlook& memory_at(const Workload&, std::span<const Site>, size_t site);

bool prefers(const Workload&, const Site&);

bool has_room(const Site&, float load, float demand);
// The wall time in which one more thread there does the work of a CPU second at home.
float time_per_task(const Site&);
bool is_overloaded(const Site&);
// Then a process may gain by a move even if it has a CPU of its own at home.
bool has_idle_faster_node(std::span<const Site>);
// The CPU share that one runnable thread gets there now.
float share_of(const Site&);
// Whether a node's own users are at work, so that guests get only the CPUs that those leave idle.
bool has_own_users(float outside);

}  // namespace omx
