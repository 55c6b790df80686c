// The mappings of a process with what each is besides: advice, locks, how it was made.
#pragma once
#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"

namespace omx {

Result<std::vector<MapsEntry>> read_smaps(const ProcDir&);

}  // namespace omx
