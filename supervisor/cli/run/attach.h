// `omxsup attach`: takes on processes that run already, and moves them to a node.
#pragma once
#include <sys/types.h>

#include "protocol/wire/frames.h"
#include "supervisor/cli/run/run.h"

namespace omx {

struct AttachOptions {
    pid_t pid = 0;
    bool family = false;           // its descendants, too
    RunOptions job;                // where to (home: where the balancer likes), and how; `command` says what it is, for the node's log
};

// Until the job has ended or been let go: 0. 125 with one line that says why, if the process could not be taken on or
// moved: then it goes on as if nobody had asked.
Result<int> run_command(AttachOptions);

// The same for one that may be in a job already, which lets go of it when the node has said that it takes it. Its new
// supervisor stays with it, in nobody's foreground, and has that job's options. If it can't leave, it stays in the job.
Result<MovedFrame> take_on(HomePid, RunOptions job);

}  // namespace omx
