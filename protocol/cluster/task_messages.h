// What a job and its daemon say about tasks (docs/reference/tasks.md).
#pragma once
#include "protocol/cluster/placement_rules.h"
#include "protocol/wire/frames.h"

namespace omx {

// What keeps a job from using more CPUs.
enum class Bottleneck : uint8_t { unknown, processes, cpus, link, home_cpu, memory, calls, short_tasks, rules };

struct ProgramRun {
    float cpu_s = 0, calls = 0, bytes = 0, memory_bytes = 0;
};

// The daemon sends it back, which shows that it is alive.
struct DaemonGreeting {};

// The inodes of the pipes that are a process's standard input and output, or 0.
struct StagePipes {
    uint64_t input = 0, output = 0;

    [[nodiscard]] bool feeds(const StagePipes& next) const { return output != 0 && output == next.input; }
    [[nodiscard]] bool adjoins(const StagePipes& other) const { return feeds(other) || other.feeds(*this); }
};

struct TaskRequest {
    int32_t pid = 0;
    uint64_t serial = 0;   // A request with the serial of a waiting one only renews its forecast.
    uint64_t started = 0;  // As in ProcessReport.
    int32_t parent = 0;    // The task that has started it, or 0.
    uint64_t kind = 0;     // Tasks of one kind are expected to be alike.
    uint64_t shape = 0;    // Of its arguments. A twin has the same kind and shape. 0: it has no twins.
    std::string program;
    ProgramRun run;             // Its memory is the most that such a task has used.
    float usual_bytes = 0;      // The mean of that.
    float shared_bytes = 0;     // The part that a fork shares with its parent at home.
    float cost_s = 0;           // Of getting it to a node.
    bool is_known = false;      // Such a task has ended, so the forecast is whole.
    bool is_stated = false;     // Its user has given its memory.
    bool is_wide = false;       // Its job may start more tasks than home has CPUs.
    bool has_begun = false;     // It runs at home already, and gets no verdict.
    bool is_suspended = false;  // A stop signal is pending for it, as after ^Z.
    StagePipes pipes;           // Only if its need is that of its whole pipeline.
    PlacementRules rules;
    std::vector<CpuFeatures> suspects;
    StagePipes own_pipes;  // Those that it has not inherited.
    uint64_t lineage = 0;  // As in ProcessDetail.
    OMX_FIELDS(pid, serial, started, parent, kind, shape, program, run, usual_bytes, shared_bytes, cost_s, is_known,
               is_stated, is_wide, has_begun, is_suspended, pipes, rules, suspects, own_pipes, lineage)
};

// Home's memory as a job sees it, which may be from inside a container.
struct JobMemory {
    float total = 0, available = 0, free_swap = 0;  // A total of 0: it has not been measured.
    uint64_t domain = 0;                            // As in MemoryStatus.
};

// Leader to daemon.
struct TaskNews {
    std::vector<int32_t> ended;
    std::vector<int32_t> asleep;  // Tasks at home that are too young for a report to show that.
    std::vector<TaskRequest> requests;
    std::vector<std::string> barred;  // The addresses of the nodes that the job cannot use now.
    JobMemory memory;
};

// Daemon to leader: at once, and again whenever it changes for a waiting task.
struct TaskVerdict {
    int32_t pid = 0;
    uint64_t serial = 0;
    bool waits = false;
    std::string node;            // An address. Empty: home.
    bool own_user_only = false;  // As in Proposal.
    bool overfills = false;      // It begins without room, because waiting would not end.
    Bottleneck bottleneck = Bottleneck::unknown;
    std::string reason;  // Why it waits, or begins at home.
};

struct ProcessDetail {
    int32_t pid = 0;
    int32_t task = 0;      // The task that it is a part of, or 0.
    float link_share = 0;  // Of its time, as LinkTimes counts it.
    float traps = 0;       // Calls a second that its node intercepts, whether or not they go home.
    float childrens_cpu = 0, childrens_calls = 0;  // A second, of those that have ended. Most were never measured.
    bool awaits_clock = false;                     // It sleeps for a set time, and so waits for no other process.
    bool is_stopped = false;
    StagePipes pipes;
    uint64_t lineage = 0;             // Equal for forks of one parent.
    float shared_bytes = 0;           // The part of its memory that it shares with them.
    bool is_hard_to_protect = false;  // It can get no checkpoint, or has mostly been exposed on nodes.
};

// Supervisor to daemon, after each Report.
struct ReportDetails {
    std::vector<ProcessDetail> processes;
    float link_bytes = 0, cpu_s = 0;  // What the supervisor has spent on its guests since the previous one.
};

// The question has only the pid of a process at home, and the daemon's answer says what keeps it there.
struct HomeReason {
    int32_t pid = 0;
    Bottleneck bottleneck = Bottleneck::unknown;
    std::string reason;
};

}  // namespace omx
