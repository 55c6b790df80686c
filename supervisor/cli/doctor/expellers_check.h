// Finds what a policy's `expellers` cannot do.
#pragma once
#include <string>
#include <vector>

#include "policy/files/policy_files.h"

namespace omx {

// It is a problem if a user of this machine lacks a right that the file seems to give. Other findings are only
// warnings, because machines with different users may share a policy.
struct ExpellersFindings {
    std::vector<std::string> problems, warnings;
};

ExpellersFindings check_expellers(const LoadedPolicy&);

}  // namespace omx
