// Gives a deputy the descriptors that it had at its checkpoint.
#pragma once
#include "supervisor/process/deputies.h"
#include "supervisor/protection/undo_log.h"

namespace omx {

// Adds the errands to the process's Homecoming.
void plan_descriptor_rollback(DeputyProcess&, std::map<int, UndoLog::Original>);

}  // namespace omx
