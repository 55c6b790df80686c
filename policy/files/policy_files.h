// Finds and reads the policy files of the calling user.
#pragma once
#include "policy/rules/policy.h"
#include "protocol/base/result.h"

namespace omx {

std::string user_policy_path();

struct LoadedPolicy {
    Policy policy;
    std::vector<std::string> files;  // Those that are there.
    // It names the file, the place and the remedy. If that file can have nothing but `movers`, the policy's own
    // `mistake` stays empty, since such a file has never stopped a job or a node.
    std::string mistake;
    bool has_unread_denials = false;  // A file with a mistake mentions `deny-paths` or `deny-calls`.
};
// The administrator's files and the user's. A system service has only the former.
LoadedPolicy load_policy();
// One file as the user's layer, whoever may write to it.
LoadedPolicy load_policy_from(const std::string& path);

// A line for each group in `movers` that does not exist.
std::vector<std::string> policy_warnings(const Policy&);
std::vector<uint32_t> mover_groups(const Policy&);

}  // namespace omx
