// A command's side of a supervisor's control socket: reaching it, and listing the processes of jobs.
#pragma once
#include <map>
#include <set>

#include "protocol/base/waiting.h"
#include "protocol/recovery/messages.h"
#include "protocol/transport/link.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/control/job_status.h"

namespace omx {

constexpr std::chrono::seconds kListingPatience{2};

struct SupervisorPeer {
    std::unique_ptr<Link> link;
    uid_t user = 0;
};
Result<SupervisorPeer> reach_supervisor(pid_t supervisor, std::span<const ControlName> names = {});

struct JobListing {
    pid_t supervisor = 0;
    std::vector<PlacedFrame> processes;                          // Only those that this supervisor may speak for.
    std::map<HomePid, checkpoint::ProtectionStatus> protection;  // None of untraced ones.
    bool silent = false;                                         // It has not finished its answer in time.
    std::optional<NodeSilence> silence;                          // Of its node.
    std::set<HomePid> unanswered;                                // The guests whose figures lack the node's part.
    double answered_at = 0;
    uid_t user = 0;
    JobStatus job;  // Its id is empty if the supervisor has not told it.

    [[nodiscard]] std::optional<checkpoint::ProtectionStatus> protection_of(HomePid pid) const {
        auto found = protection.find(pid);
        return found == protection.end() ? std::nullopt : std::optional(found->second);
    }
    [[nodiscard]] std::optional<NodeSilence> silence_of(HomePid pid) const {
        return unanswered.contains(pid) ? silence : std::nullopt;
    }
};
// Asks all at once and waits until the deadline. There is one listing for each, which is empty if that supervisor
// has exited or refuses.
std::vector<JobListing> list_jobs(const std::vector<pid_t>& supervisors, Deadline = deadline_in(kListingPatience),
                                  JobRequest = JobRequest::none);

// "node NAME has not answered for 12 s"
std::string describe(const NodeSilence&);
// What the kernel shows of why a supervisor does not get on, and the remedy if there is one.
std::string why_silent(pid_t supervisor);

}  // namespace omx
