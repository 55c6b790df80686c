// Gives a deputy the descriptors that it had at its checkpoint.
#pragma once
#include "supervisor/checkpoints/undo/undo_log.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Adds the errands to the process's Homecoming.
void plan_descriptor_rollback(DeputyProcess&, std::map<int, UndoLog::Original>);

}  // namespace omx
