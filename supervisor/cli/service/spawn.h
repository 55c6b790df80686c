// Runs the system's tools, and starts a node that outlives us.
#pragma once
#include "protocol/base/child_process.h"

namespace omx {

using Words = std::vector<std::string>;

// In a session of its own, with none of our descriptors and signal settings.
Result<pid_t> spawn_detached(Words, int output, char* const* environment);

struct CommandOutcome {
    bool has_succeeded = false;
    std::string output;  // Of both streams.
};
CommandOutcome outcome_of(Words);
inline bool succeeds(Words words) { return outcome_of(std::move(words)).has_succeeded; }

}  // namespace omx
