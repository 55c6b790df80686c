// A mover is a short-lived process that carries out one proposal of the balancer, as `omxsup migrate` would. So a
// supervisor never waits for a node, and moves that the balancer makes take the same paths as those of a user.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/base/job_limits.h"

namespace omx {

// The only argument of a mover.
constexpr std::string_view kMoverArgument = "--mover";

// The proposal, and the job's settings for a new supervisor.
struct MoverOrder {
    std::string daemon;
    Proposal proposal;
    std::string program;
    uint32_t moves = 0;
    uint32_t grace_s = 0, patience_s = 0;
    bool lanes = true, allows_richer_cpus = false;
    JobLimits limits;
    OMX_FIELDS(daemon, proposal, program, moves, grace_s, patience_s, lanes, allows_richer_cpus, limits)
};

struct MoverSetup {
    MoverOrder order;
    int messages = -1, stats = -1, trace = -1, tie = -1;  // The job's descriptors, or -1.
};

// Does not wait. The mover tells the daemon the outcome itself, since the move may end this supervisor.
Status start_mover(const MoverSetup&);

int mover_main();

}  // namespace omx
