// `omxsup policy`, and the checks that it shares with `doctor`.
#pragma once
#include "policy/files/policy_files.h"

namespace omx {

// A line for each thing that would not work on this machine.
std::vector<std::string> problems_of(const LoadedPolicy&);

}  // namespace omx
