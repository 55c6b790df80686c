// The options that belong to a job rather than to the command that starts it.
//
// They pass from supervisor to supervisor only as a whole, so a new member follows a process through every move.
#pragma once
#include <string>

#include "protocol/transport/link.h"
#include "supervisor/base/options/job_limits.h"
#include "supervisor/base/options/job_rules.h"

namespace omx {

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
    unsigned grace_s = 60;  // How long a broken link is reconnected. 0: never.
    bool allows_richer_cpus = false;
    bool spread = false;   // For tests: each program goes to the next node.
    bool no_room = false;  // For tests: a process that is asked home finds no room there.
    JobLimits limits;
    JobRules rules;

    // For the records that derive from this one.
    JobOptions& options() { return *this; }
};

}  // namespace omx
