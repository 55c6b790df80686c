// `omxsup migrate` and `detach`: a process goes somewhere else, or is let go.
#pragma once
#include <sys/types.h>

#include <string>

#include "supervisor/cli/run/run.h"

namespace omx {

struct MoveOptions {
    pid_t pid = 0;
    std::string to = "home";       // or "balance", or a node by name or address
    bool detach = false;
    bool allows_richer_cpus = false;
};

// To "home" or to a node. `job` has the settings for a new supervisor, should it need one.
Result<MovedFrame> move_process(HomePid, const std::string& to, const RunOptions& job);

// What `migrate` and `detach` do. This machine's daemon hears of it, for `omxsup events`.
Result<MovedFrame> move_on_request(const MoveOptions&, const RunOptions& job);

// 0, or 125 with one line that says why.
int run_command(const MoveOptions&);

}  // namespace omx
