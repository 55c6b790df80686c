// What a job begins with.
#pragma once
#include <chrono>
#include <csignal>
#include <string>
#include <vector>

#include "loader/procfs/maps.h"
#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/base/counters/job_identity.h"
#include "supervisor/base/options/job_options.h"
#include "supervisor/base/counters/remote_cpu_time.h"
#include "supervisor/base/options/steering.h"

namespace omx {

// Whether the queue counts a process as a task. A save keeps that.
enum class QueueStanding : uint8_t { none, admitted, waiting };

// A process that a job begins with, seized already.
struct HeldProcess {
    HomePid pid;
    std::vector<HomeTid> threads;
    bool runs = false;               // in the middle of its life; else it is about to exec the command
    std::vector<LeftAsleep> asleep;  // as who has let go of it has said
    RemoteCpuTime remote_cpu{};      // likewise
    Steering steering{};             // likewise
    UniqueFd handover_lock{};        // held until the job answers commands
    bool was_in_job = false;         // it stays in this one even if it can't leave
    std::vector<CpuFeatures> cpu_suspects{};  // As its former supervisor has learnt them.
    QueueStanding in_queue{};
    bool is_restored = false;  // Its files have been opened anew for it.
};

// Sent to a supervisor, it lets go of all who are at home.
constexpr int kLetGo = SIGUSR1;

struct JobSetup : JobOptions {
    std::vector<HeldProcess> held;
    std::string node_name, node_address;
    UniqueFd stats_file, trace_file; // invalid: not asked for
    bool where_defaulted = false;
    UniqueFd messages;               // copy of the original process's descriptor 2
    std::chrono::seconds grace{0};   // for so long a broken link may be joined anew
    Hello hello;                     // what we have said to it
    SessionToken token{};            // by this the node knows us then
    std::vector<std::string> more_nodes;     // the leader starts a supervisor for each
    unsigned node_cpus = 0;              // that its guests may use
    CpuFeatures node_cpu{};
    Features node_features{};
    HardLimits node_limits{};
    std::string daemon;              // of a job that the balancer places: see BalancingOptions
    UniqueFd tie;
    bool is_bound_to_node = false;   // it began with a node and without a balancer
    HomePid command;                 // the process that the job's caller waits for
    bool logs_stays = false;         // For --summary or --timeline. Only the leader has the next two.
    bool prints_summary = false;
    UniqueFd timeline_file;
    uint64_t task_memory_bytes = 0;  // What each task needs, by --memory. Only the leader has it. 0: not given.
    JobIdentity identity;
    bool founds_job = false;  // It is the leader.
    bool is_trial = false, is_only_for_save = false;
    SaveSchedule saves;
    UniqueFd save_claim;  // Only the leader has it.
    std::vector<FileId> inherited_files;  // See inherited_files.h.
};

}  // namespace omx
