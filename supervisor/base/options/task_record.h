// What is known of a balanced process for the placement of tasks (supervisor/job/placement/tasks.h).
#pragma once
#include "protocol/cluster/daemon_messages.h"

namespace omx {

// A task is the life of a process from its fork or its last exec.
struct TaskRecord {
    std::string key;  // Tasks with the same key are expected to be alike.
    HomePid parent;
    HomePid enclosing;         // Its nearest ancestor that has passed the queue.
    bool is_queued = false;    // It has passed the queue itself.
    bool is_fork = true;       // It has executed no program.
    bool has_forked = false;   // It probably waits for its children.
    bool is_parallel = false;  // It has had several children at once.
    bool is_short = false;     // It is expected to end within two seconds, or is a part of a task that is.
    uint32_t children = 0;
    // A row is the forks of one parent since the last exec or end among its children.
    uint32_t row_length = 0, place_in_row = 0;
    double began = 0;
    std::optional<float> demand;  // Its runnable threads, once they have been measured.
    float cpu_before_s = 0;       // Of its earlier programs and their descendants.
    // The CPU time of its longest child since its last exec. Empty if no child of the process has ended.
    std::optional<float> longest_child_s;
    ProgramRun descendants;  // Those that have ended.
};

struct TaskEnded {
    std::string key;
    HomePid parent;
    ProgramRun run;                     // With its descendants.
    std::optional<ProgramRun> process;  // What its parent inherits. Empty: the process goes on with another program.
    HomePid queued;                     // Its pid, if it has passed the queue and has exited.
    bool was_on_node = false;
};

}  // namespace omx
