// Gives a blank process the address space of a saved one, by the plan that a node would use for a guest.
#pragma once
#include "supervisor/saving/restore/blank_process.h"
#include "supervisor/saving/restore/reopened_files.h"

namespace omx {

// The pages that it has in common with the process from which it was forked stay shared.
Status restore_memory(BlankProcess&, const SavedProcess&, const Image&, ReopenedFiles&, SaveReader&, TransferMeter&);

}  // namespace omx
