// Gives a deputy the descriptors, working directory and umask that it had at its checkpoint.
#pragma once
#include "supervisor/checkpoints/undo/undo_log.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Adds the errands to the process's Homecoming.
void plan_descriptor_rollback(DeputyProcess&, UndoLog::Restoration);

}  // namespace omx
