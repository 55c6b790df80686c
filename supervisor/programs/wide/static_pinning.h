// Lets a static program pin itself to the cluster's CPUs. It can load no library, so its calls of sched_setaffinity are
// led through pinning.S.
#pragma once
#include "supervisor/programs/wide/exec_additions.h"
#include "supervisor/programs/wide/pinning_calls.h"

namespace omx {

// The process is stopped behind its exec. If a step fails, its calls stay as they are.
void allow_static_pinning(HomePid, const FileOffsets&, unsigned cpus, ExecAdditions&);

}  // namespace omx
