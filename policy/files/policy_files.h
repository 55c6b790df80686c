// Finds and reads the policy files of the calling user.
#pragma once
#include <functional>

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
    std::string user_path;            // Where the user's file is, or would be.
};
// The administrator's files and the user's. A system service has only the former.
LoadedPolicy load_policy();
// One file as the user's layer, whoever may write to it.
LoadedPolicy load_policy_from(const std::string& path);

// The two steps of load_policy. Only the first touches the files. Any thread may take it, if `account_name` allows
// that.
struct PolicyTexts {
    enum class Use : uint8_t { admin, user, unless_user_is_known };
    struct File {
        Use use = Use::admin;
        std::string path, text;
        Status status;
    };
    std::vector<File> files;
    std::string user_path, resolved_home;
    bool has_admin_directory = false;
};
PolicyTexts read_policy_texts(const std::function<std::string()>& account_name);
LoadedPolicy policy_from(const PolicyTexts&);
// The uid if the account has no name.
std::string own_account_name();
// What read_policy_texts may look up, but for the files in the administrator's directory.
std::vector<std::string> possible_policy_paths();

// A line for each group in `movers` that does not exist.
std::vector<std::string> policy_warnings(const Policy&);
std::vector<uint32_t> mover_groups(const Policy&);

}  // namespace omx
