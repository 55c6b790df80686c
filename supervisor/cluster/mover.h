// A mover is a short-lived process that carries out one proposal of the balancer, as `omxsup migrate` would. So a
// supervisor never waits for a node, and moves that the balancer makes take the same paths as those of a user.
// A request of libomxsup is carried out in the same way.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/base/run_options.h"

namespace omx {

// The only argument of a mover.
constexpr std::string_view kMoverArgument = "--mover";

struct LibraryRequest {
    int32_t caller = 0;  // 0: the mover has a proposal instead.
    bool is_confined = false;
    std::string text;
    OMX_FIELDS(caller, is_confined, text)
};

// The proposal, and the job's settings for a new supervisor.
struct MoverOrder {
    std::string daemon;
    Proposal proposal;
    std::string program;
    uint32_t moves = 0;
    JobOptions options;
    LibraryRequest request;
    OMX_FIELDS(daemon, proposal, program, moves, options, request)
};

struct MoverSetup {
    MoverOrder order;
    int messages = -1, stats = -1, trace = -1, tie = -1;  // The job's descriptors, or -1.
    int caller = -1;                                      // The library's connection.
};
MoverSetup mover_for(const JobSetup&);

// Does not wait. The mover tells the daemon the outcome itself, since the move may end this supervisor.
Status start_mover(const MoverSetup&);

void answer_library(int socket, const Result<std::string>&);

using ServeLibrary = Result<std::string> (*)(const LibraryRequest&, RunOptions job);
int mover_main(ServeLibrary);

}  // namespace omx
