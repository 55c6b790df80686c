// The files that a job has got from outside. Processes that we cannot see may share their descriptors.
#pragma once
#include <vector>

#include "loader/procfs/maps.h"
#include "supervisor/base/options/job_setup.h"

namespace omx {

// Those of the command that starts the job, and of the processes that it attaches. They are sorted.
std::vector<FileId> find_inherited_files(HomePid starter, const std::vector<HeldProcess>&);

}  // namespace omx
