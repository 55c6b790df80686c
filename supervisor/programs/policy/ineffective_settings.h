// Finds the settings for jobs that are well-formed, but cannot take effect on this machine.
#pragma once
#include "policy/rules/policy.h"

namespace omx {

// A line for each, with its place and a remedy. Denials are left out, since a job reports those at the exec that meets
// them.
std::vector<std::string> ineffective_settings(const Policy&);

// For the command that starts a job, so that a job with many supervisors says it once.
void warn_of_ineffective_settings(const Policy&);

}  // namespace omx
