// The options of a job, and the exit statuses of the commands that start one.
#pragma once
#include <optional>
#include <string>
#include <vector>

#include "protocol/transport/link.h"
#include "supervisor/base/balancing.h"
#include "supervisor/base/job_limits.h"
#include "supervisor/base/job_rules.h"

namespace omx {

constexpr size_t kMostNodes = 256;  // of a job

struct RunOptions {
    enum class Where { on, local_node, home };  // a supervisor for `home` has no node
    Where where = Where::home;
    bool where_defaulted = false;         // neither an option nor $OMXSUP_ON said where
    std::string node;                     // HOST:PORT or unix:PATH; set if where is `on`
    std::vector<std::string> more_nodes;  // for programs that find that one crowded
    bool spread = false;                  // tests only: each program goes to the next node
    bool no_room = false;                 // likewise: who is asked home finds none there
    std::string link = "auto";            // auto, io_uring or epoll: how the event loop waits
    std::string lanes = "auto";           // off: none for this job; else as the node's option
    std::optional<std::string> stats;     // a file, or "": to stderr at the end
    std::optional<std::string> trace;     // a file, or "": to stderr as it happens
    unsigned patience_s = kPatienceSeconds;
    unsigned grace_s = 60;  // for so long a link whose connection has ended is joined anew; 0: never
    bool allows_richer_cpus = false;
    JobLimits limits;
    std::vector<std::string> command;  // never empty
    BalancingOptions balancing;
    JobRules rules;
    HomePid subject;  // a running process that is to go to the node
};

// What `omxsup` exits with when it isn't COMMAND that speaks. As env(1), timeout(1) and nohup(1) do it.
constexpr int kExitOurFailure = 125, kExitCannotExecute = 126, kExitNotFound = 127;

}  // namespace omx
