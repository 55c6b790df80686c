// The options that belong to a job rather than to the command that starts it.
//
// They pass from supervisor to supervisor only as a whole, so a new member follows a process through every move.
#pragma once
#include <string>

#include "policy/rules/policy.h"
#include "policy/rules/program_rules.h"
#include "protocol/transport/link.h"
#include "supervisor/base/options/steering.h"

namespace omx {

// How much of home's memory, processes and descriptors a node may take up by what it asks for. A guest's own limits are
// home's kernel's business; these are for a node that is broken or hostile: the job ends. One frame has its own limit,
// kMaxFrameBytes, beyond which the link is given up.
struct JobLimits {
    uint64_t deputies = 16384;          // processes and threads of the job at once
    uint64_t files = 4096;              // files named to the node and not yet done with; pieces of them asked for
    uint64_t queue_bytes = 1ull << 30;  // answers that the node doesn't take; calls that can't be begun yet
};

// The rules that a supervisor passes on to the next one of its job.
struct JobRules {
    Policy policy;      // The last good one.
    Patterns nodes;     // Of --nodes. Empty: the balancer may use all.
    Steering steering;  // Of the command, and of a process whose parent is not known any more.
};

// Of --save-to. It belongs to one job, and does not follow a process into another.
struct SaveSchedule {
    std::string file;      // An absolute path. Empty: the job does not save itself.
    uint32_t every_s = 0;  // 0: only when it is told to end.
    bool includes_secrets = false, has_file = false;
};

struct JobOptions {
    std::string link = "auto";   // How the event loop waits: auto, io_uring or epoll.
    std::string lanes = "auto";  // For the embedded node.
    unsigned patience_s = kPatienceSeconds;
    unsigned grace_s = 60;              // How long a broken link is reconnected. 0: never.
    std::optional<WhenLost> when_lost;  // By --lost. Empty: the policy decides.
    bool allows_richer_cpus = false;
    bool spread = false;   // For tests: each program goes to the next node.
    bool no_room = false;  // For tests: a process that is asked home finds no room there.
    JobLimits limits;
    JobRules rules;

    // For the records that derive from this one.
    JobOptions& options() { return *this; }
};

}  // namespace omx
