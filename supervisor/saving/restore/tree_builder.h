// Makes the processes of a saved job. It runs in the job's init, which traces them until all are complete.
#pragma once
#include "supervisor/saving/file/tree_plan.h"
#include "supervisor/saving/restore/process_restore.h"

namespace omx {

// The plan's seed has been seized. Nothing of the job has run when this returns.
Result<ParkedJob> build_tree(const TreePlan&, SaveReader&, const CapabilitySets&, TransferMeter&);

}  // namespace omx
