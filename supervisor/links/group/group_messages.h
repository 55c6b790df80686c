// What the supervisors of one job say to each other. All of them run the same program, so the format has no version.
#pragma once
#include <sys/uio.h>

#include "loader/image/cpu_needs.h"
#include "protocol/cluster/node_control.h"
#include "supervisor/base/counters/job_tally.h"
#include "supervisor/base/counters/remote_cpu_time.h"
#include "supervisor/base/counters/remote_usage.h"
#include "supervisor/base/counters/stay.h"
#include "supervisor/base/options/call_watch.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/options/steering.h"
#include "supervisor/base/options/task_record.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/tracing/parking.h"

namespace omx {

// To the leader, which starts a supervisor if the job has none for that node. Answered by a NodeFound.
struct FindNode {
    uint64_t request = 0;
    NodeSpec node;
    Newcomer newcomer = Newcomer::migrant;
};

struct NodeFound {
    uint64_t request = 0;
    SupervisorId supervisor = kLeader;
    std::string error;
    bool is_nodes_fault = false;
};

// A new supervisor's first message to the leader.
struct Started {
    std::string error;  // Empty: its node has taken the job.
    bool is_nodes_fault = false;
};

struct HandedThread {
    ParkedThread parked;
    std::optional<SleepsHere> sleep;
    std::optional<WaitsOn> wait;
    std::array<uint64_t, 3> interrupted_at{};
    // Its LongWrite, if `write_total` is not 0.
    user_regs_struct write_registers{};
    std::vector<iovec> write_pieces;
    uint64_t write_total = 0, write_done = 0;
};

struct HandedProcess {
    struct Facts {
        uint64_t started = 0;  // As in ProcessReport.
        std::chrono::steady_clock::time_point since;
        uint64_t calls = 0;
        uint32_t moves = 0;
        double with_sharers_until = 0;
        bool is_balanced = false, is_wanted_home = false, was_untraced = false;
        bool is_wide = false, has_chosen_cpus = false;
        RecoverMode recover{};
        uint32_t recoveries = 0;
        CallWatch watch;
    };
    HomePid pid;
    std::vector<HandedThread> threads;
    Reason why;
    Facts facts;
    Steering steering;
    CpuNeeds cpu_needs;
    std::vector<UsedFrame> cpu_time;
    RemoteUsage usage;
    Bytes saved;  // By the components, as a Parcel.
};

// What the supervisor that takes processes is to do with the first of them.
struct Purpose {
    enum class Kind : uint8_t {
        keep,
        place_program,  // It has just executed a program, and the leader decides where that runs.
        start_program,  // That program runs on the taker's node.
        leave,          // It moves to the taker's node.
        await_request,  // A command is about to ask for that move.
    };
    Kind kind = Kind::keep;
    uint64_t proposal = 0;     // The balancer's move that this is a part of.
    bool is_new_fork = false;  // It has not run yet, and must not before it has left.
    // How it stood before a command asked for it. It stands so again if the move is refused.
    bool was_away = false, was_wanted_home = false;
};

// Answered by a HandoverDone.
struct Handover {
    uint64_t number = 0;
    Purpose purpose;
    std::vector<HandedProcess> processes;
};

struct HandoverDone {
    uint64_t number = 0;
};

// A process that was handed over to await a request will not be handed back.
struct MoveSettled {
    HomePid pid;
};

// To the supervisor of its parent, before that can wait for it.
struct ChildEnded {
    HomePid pid, parent;
    NodeUsage used;     // With its descendants.
    pid_t seen_id = 0;  // What its parent calls it.
};

// To the supervisor of that process. Answered by a ProcAnswer.
struct ProcQuery {
    uint64_t id = 0;
    ProcPath path;
};

struct ProcAnswer {
    uint64_t id = 0;
    std::vector<char> text;  // Empty: home's own file has to do.
};

enum class Notice : uint8_t {
    idle,                // The sender has no process any more, so the job may be over.
    end,                 // A supervisor has been asked to end.
    are_you_done,        // The answer says whether all its processes have ended.
    write_stats,         // They have, everywhere.
    write_stats_so_far,  // The command exits, and other processes go on.
    flush_stays,         // The command exits, and --summary is about to count.
    write_summary,       // To the leader, if the command has exited under another supervisor.
    write_has_failed,    // It had already returned, so the command must not exit with 0.
};

struct Answer {
    uint64_t question = 0;
    bool is_yes = false;
};

// For the job's stderr, which only the leader keeps open if it is a pipe.
struct Line {
    std::string text;
};

// To the leader, which keeps the job's warnings few.
struct ExposureWarning {
    std::string text;
};

// To all. A process is lost, and its policy has lost = "job".
struct KillJob {};

struct Kinship {
    HomePid pid, parent, group;
};

// To the leader. That process is lost, and its rule is WhenLost::cancel.
struct CancelForLoss {
    Kinship lost;
};

// From the supervisor that cancels, to all. The one that has the process carries it out.
struct ExitOrder {
    enum class Kind : uint8_t {
        force,     // However it ends, its status is to be 125, and its exit is to wait for `release`.
        end_lost,  // It is lost, and the others have their signal.
        exit_now,  // Its time is up.
        release,
    };
    HomePid pid;
    Kind kind{};
};

// To the supervisor that cancels, about a process for which it has ordered `force`.
struct ExitNews {
    enum class Kind : uint8_t { is_forced, is_exiting };
    HomePid pid;
    Kind kind{};
};

// To the leader, which acts on it if the sender dies.
struct WitnessedGuest {
    GuestNote note;
    std::optional<Kinship> cancels;  // If its rule is WhenLost::cancel.
};

// Of a job with --save-to. The first three go to the leader, and the others come from there.
enum class SaveNotice : uint8_t { save_now, command_ends, interrupted, saved, not_saved, check_guests };

// To the leader: why the job could not be saved now.
struct SaveObstacle {
    std::string reason;
};

struct GroupMessage {
    using Body =
        std::variant<Notice, Answer, FindNode, NodeFound, Started, Handover, HandoverDone, MoveSettled, ChildEnded,
                     TaskEnded, ProcQuery, ProcAnswer, Stay, Line, ExposureWarning, KillJob, CancelForLoss, ExitOrder,
                     ExitNews, WitnessedGuest, JobEvent, LostProcess, SaveNotice, SaveObstacle>;
    SupervisorId from = kLeader, to = kLeader;
    uint64_t question = 0;  // Not 0: the sender waits for an Answer.
    Body body;
};

}  // namespace omx
