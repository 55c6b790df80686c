// The command line of ssh for a place that the user has named.
#pragma once
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

// Lines of the far end's script, behind kSshMark: it wants the program, or that machine cannot run it.
constexpr std::string_view kSshSend = "send", kSshFailed = "failed: ";

struct SshOptions {
    unsigned patience_s = 0;  // A silent connection counts as broken after this time.
    bool may_prompt = false;
};

// Fails for a place that ssh would take for something else. The far end runs a fixed script, which reads one line:
// the program's SHA-256, its size, and the arguments of ssh_node_main.
Result<std::vector<std::string>> ssh_command(std::string_view place, const SshOptions&);

}  // namespace omx
