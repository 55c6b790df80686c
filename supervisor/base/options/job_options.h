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
    OMX_FIELDS(file, every_s, includes_secrets, has_file)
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

    // In place of OMX_FIELDS: a structured binding does not compile if it leaves a member out.
    static void visit_members(auto& all, auto& visitor) {
        auto& [a, b, c, d, e, f, g, h, i] = all;
        visitor(a, b, c, d, e, f, g, h, i);
    }
    void visit_fields(auto&& visitor) { visit_members(*this, visitor); }
    void visit_fields(auto&& visitor) const { visit_members(*this, visitor); }
};

}  // namespace omx
