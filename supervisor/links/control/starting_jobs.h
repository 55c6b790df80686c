// Shows a job from the start of `omxsup run` until its command begins, which over ssh can take long. The sign is a
// listening socket that closes at the exec: omxsup-starting/ID/NAME in the abstract namespace.
#pragma once
#include "protocol/base/unique_fd.h"
#include "supervisor/base/counters/job_identity.h"

namespace omx {

// The job is shown for as long as the result is open.
UniqueFd announce_start(const JobIdentity&);

struct StartingJob {
    JobIdentity identity;
    uid_t user = 0;
};
// The kernel tells their processes and users.
std::vector<StartingJob> starting_jobs();

}  // namespace omx
