// Reads the files that bear on an MPI launch: parameter files, default host lists and the programs of the ranks.
#pragma once
#include "protocol/base/types.h"
#include "supervisor/programs/mpi/mpi_launch.h"

namespace omx {

// It may wait for a file server, so it is for a file thread. `program` is the launcher's path.
void read_launch_files(HomePid launcher, const std::string& program, MpiLaunch&);

}  // namespace omx
