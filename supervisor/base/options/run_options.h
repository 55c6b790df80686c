// The options of a job, and the exit statuses of the commands that start one.
#pragma once
#include <optional>
#include <string>
#include <vector>

#include "supervisor/base/counters/job_identity.h"
#include "supervisor/base/options/balancing.h"
#include "supervisor/base/options/job_options.h"
#include "supervisor/base/os/home_clocks.h"

namespace omx {

constexpr size_t kMostNodes = 256;  // of a job

// When a job is cancelled, SIGKILL follows SIGTERM after this time.
constexpr unsigned kDefaultKillAfterS = 10;

// What a command starts a job with. An option that must outlast a move belongs in JobOptions.
struct RunOptions : JobOptions {
    enum class Where { on, local_node, home };  // a supervisor for `home` has no node
    Where where = Where::home;
    bool where_defaulted = false;         // neither an option nor $OMXSUP_ON said where
    std::string node;                     // HOST:PORT or unix:PATH; set if where is `on`
    std::vector<std::string> more_nodes;  // for programs that find that one crowded
    std::optional<std::string> stats;     // a file, or "": to stderr at the end
    std::optional<std::string> trace;     // a file, or "": to stderr as it happens
    std::optional<std::string> timeline;  // A file.
    std::string name;                     // By --name.
    std::optional<JobIdentity> identity;  // Empty: its supervisor makes one for `subject`.
    bool is_trial = false;                // omxsup runs it for itself, so it gets no record.
    bool is_only_for_save = false;        // Its supervisor holds untraced processes for one save, and then exits.
    SaveSchedule saves;
    int save_claim = -1;  // A descriptor to copy.
    JobClocks clocks;
    bool prints_summary = false;
    bool logs_stays = false;           // For one of those two, which may be the leader's.
    uint64_t task_memory_bytes = 0;    // 0: not given.
    std::vector<std::string> command;  // never empty
    BalancingOptions balancing;
    HomePid subject;  // a running process that is to go to the node
};

// What `omxsup` exits with when it isn't COMMAND that speaks. As env(1), timeout(1) and nohup(1) do it.
constexpr int kExitOurFailure = 125, kExitCannotExecute = 126, kExitNotFound = 127;

}  // namespace omx
