// What a user says about his processes, in a file of his own (TOML):
//
//     movers = ["render", "4000"]     # groups, by name or number, whose members may see and move them, too
#pragma once
#include <string>
#include <string_view>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

struct PolicyFile {
    std::vector<std::string> movers;
    // The error names the line, and what it could have said.
    static Result<PolicyFile> parse(std::string_view text);
};

}  // namespace omx
