// What happens besides its end to a process that omxsup cannot keep alive (docs/rejoin.md).
#pragma once
#include "supervisor/base/job_setup.h"
#include "supervisor/process/deputies.h"

namespace omx {

// Whether its policy has it die of SIGKILL instead of exiting with 125.
bool dies_when_lost(const Policy&, const DeputyProcess&);

// Tells the job's caller and this machine's daemon. Returns the line for the process's own standard error.
std::string report_loss(const JobSetup&, const DeputyProcess&, const std::string& why);

}  // namespace omx
