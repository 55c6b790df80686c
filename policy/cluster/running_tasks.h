// The tasks that a home's queue has admitted, and what each takes that the measurements of its machine do not show yet.
#pragma once
#include <set>
#include <unordered_map>

#include "policy/cluster/process_history.h"

namespace omx {

struct TaskOwner {
    ClientId job = 0;
    uint32_t user = 0;
    uint64_t domain = 0;  // Of its memory at home.
};

class RunningTasks {
public:
    // What the running tasks mean for one that wants to begin.
    struct Rivals {
        size_t siblings = 0;      // Of its kind and user.
        float sibling_bytes = 0;  // The largest of those so far.
        bool are_settled = true;  // None of those is expected to grow.
        bool has_twin = false;
        bool is_size_proven = false;  // One has shown that an earlier run says nothing about their size.
        bool are_growing = false;     // One has just grown.
        bool hold_memory = false;     // Some task does, of whatever kind.
        float load_at_home = 0;       // Of its job's long tasks and siblings.
        double last_start = 0;        // Of those.
        float unseen_at_home = 0;     // Reserved bytes.
        float stated_at_home =
            0;              // The needs that were given for its siblings, which may free memory and take it again.
        double idle_s = 0;  // For so long all have slept in the jobs that it may be waiting for.
        bool await_clock = false;              // One of those sleeps for a set time, or is a stopped sibling.
        std::map<NodeId, float> workers;       // Its job's siblings that have started no task, by their places.
        std::optional<NodeId> pipeline_place;  // Where an adjoining stage has room for the whole pipeline.
    };

    // A node of 0 is home. `has_room`: the task has waited for its memory, or has borrowed it.
    void add(const TaskOwner&, const TaskRequest&, NodeId, const Service&, bool has_room, double now,
             bool has_base = false);
    // These do nothing with another job's task.
    void remove(ClientId job, int32_t pid);
    void note_asleep(ClientId job, int32_t pid);
    // A new task takes over its parent's CPU, and borrows an ancestor's reservation until it is removed.
    struct Heritage {
        bool has_cpu = false, has_memory = false;
    };
    Heritage inherit(ClientId job, const TaskRequest&);
    void forget(ClientId job);
    // Follows the supervisors' reports, and drops the tasks that those no longer show.
    void observe(ProcessHistory&, std::span<const Site>, double now);

    [[nodiscard]] bool has(const TaskRequest&) const;
    [[nodiscard]] bool is_of(ClientId job, int32_t pid) { return find(job, pid) != nullptr; }
    [[nodiscard]] size_t size() const { return tasks_.size(); }
    [[nodiscard]] std::optional<uint64_t> kind_of(int32_t pid) const;
    [[nodiscard]] std::map<uint32_t, size_t> count_by_user() const;
    // These pipes, extended through the stages that have no room of their own, such as small filters.
    [[nodiscard]] StagePipes reach_of(ClientId job, StagePipes) const;
    // The adjoining stage of its pipeline that has room for both, or 0.
    [[nodiscard]] int32_t partner_for(ClientId job, const StagePipes&) const;
    [[nodiscard]] Rivals rivals_of(const TaskOwner&, const TaskRequest&, double now) const;
    // The places of the stage before a new task, of that task, and of the stage after it. Null if it has neither.
    [[nodiscard]] std::shared_ptr<PipelineLayout> layout_around(const StagePipes&, std::span<const Site>) const;
    // What all of home's guests take, tasks or not.
    [[nodiscard]] Service service() const;
    // Sets the promised memory. Growth into that is no trend, since its end is known.
    void reserve_memory(std::span<Site>, double now) const;
    [[nodiscard]] float unplanned_growth(NodeId, float measured) const;
    // A sample catches short tasks by chance, so this replaces their part of each load by their count.
    void count_loads(std::span<Site>, double now);

private:
    struct Usage;
    struct Task {
        TaskOwner owner;
        uint64_t serial = 0, kind = 0, shape = 0, lineage = 0;
        int32_t parent = 0;
        std::set<int32_t> borrowers;
        StagePipes pipes;
        int32_t partner = 0;  // The stage of its pipeline whose reservation it shares.
        NodeId node = 0;
        std::optional<NodeId> heading;  // While it moves.
        Service service;                // By its forecast, until it has been measured.
        float load = 1;
        float reserved_bytes = 0, peak_bytes = 0;
        float common_bytes = 0;  // What its family had on its machine before it.
        float shown_bytes = 0;   // What its machine's last sample includes.
        float next_bytes = 0;    // What any sample after `next_at` includes.
        double began = 0, next_at = 0, seen = 0, active = 0, grew = 0;
        float expected_s = 0;
        bool is_stated = false, is_wide = false, is_parent = false, awaits_clock = false, is_stopped = false;
        bool had_room = false, has_slept = false;
        bool has_shared = false;  // It has had several borrowers at once, so it only starts tasks.
        StagePipes own_pipes;

        void follow(const Usage&, double sampled, double now);
        [[nodiscard]] bool has_final_size(double now) const;
        [[nodiscard]] bool is_settled(double now) const;
        [[nodiscard]] bool waits_for_others(double now) const;
    };
    // Measured loads lag, so the highest recent count is kept for a while.
    struct Peak {
        float present = 0, former = 0;
    };
    [[nodiscard]] float unseen_bytes(const Task&, double now) const;
    [[nodiscard]] bool is_held_by(const Task&, int32_t other, double now) const;
    [[nodiscard]] std::set<int32_t> ancestors_of(const TaskRequest&) const;
    void follow_memory(ProcessHistory&, double now);
    Task* task_of(const ProcessRecord&);
    Task* find(ClientId job, int32_t pid);

    std::map<int32_t, Task> tasks_;
    std::unordered_map<NodeId, Peak> peaks_;
    double peaks_since_ = 0;
    Service measured_;
    std::unordered_map<NodeId, float> unplanned_growth_;  // Only of places where tasks grow as planned.
    float homeward_bytes_ = 0;
};

}  // namespace omx
