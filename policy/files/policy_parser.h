// Parses a policy file in a child process. On some malformed input toml++ has undefined behaviour or recurses without
// bound, and a supervisor that crashes takes its job with it.
#pragma once
#include <functional>

#include "policy/rules/toml_reader.h"

namespace omx {

using PolicyParser = std::function<Result<PolicyFile>(std::string_view)>;

// Returns within a second whatever `parse` does. An error has a code if another try might succeed.
Result<PolicyFile> parse_policy_in_child(std::string_view text, const PolicyParser& parse = parse_policy);

}  // namespace omx
