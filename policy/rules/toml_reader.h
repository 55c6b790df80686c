// Reads the text of a policy file. Call it through policy/files/policy_parser.h, since toml++ can crash.
#pragma once
#include "policy/rules/policy.h"
#include "protocol/base/result.h"

namespace omx {

// The error begins with the line and column, and says what was expected there.
Result<PolicyFile> parse_policy(std::string_view text);

}  // namespace omx
