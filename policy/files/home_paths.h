// Gives `~` its meaning in the paths of a policy.
#pragma once
#include "policy/rules/policy.h"
#include "protocol/base/result.h"

namespace omx {

// Replaces a leading `~` that is alone or before a slash. It fails if $HOME does not say what that stands for.
Result<std::string> with_home(const std::string& path);

// Patterns are compared with paths whose links are resolved. Empty if $HOME is not set.
std::string home_without_links();

// A path that cannot be expanded stays as it is. So does `deny-paths`, which is resolved at each exec.
void expand_home_paths(PolicyFile&, const std::string& resolved_home);

}  // namespace omx
