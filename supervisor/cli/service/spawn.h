// Runs the system's tools, and starts a node that outlives us.
#pragma once
#include <sys/types.h>

#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

using Words = std::vector<std::string>;

// In a session of its own, with none of our descriptors and signal settings. `output` is a path.
Result<pid_t> spawn(Words, const char* output, char* const* environment);

struct CommandOutcome {
    bool has_succeeded = false;
    std::string output;  // Of both streams.
};
CommandOutcome outcome_of(Words);
inline bool succeeds(Words words) { return outcome_of(std::move(words)).has_succeeded; }

}  // namespace omx
