// Runs the system's tools, and starts a node that outlives us.
#pragma once
#include <optional>
#include "protocol/base/child_process.h"
#include "protocol/base/unique_fd.h"

namespace omx {

using Words = std::vector<std::string>;

// In a session of its own, with none of our descriptors and signal settings.
SpawnRequest detached_request(Words);

struct CommandOutcome {
    bool has_succeeded = false;
    std::string output;  // Of both streams.
};
// A command whose output is kept for its starter. It goes on if that exits.
class CapturedCommand {
public:
    // It has a session of its own, so that it cannot prompt. Its standard descriptors are replaced.
    static Result<CapturedCommand> start(SpawnRequest);
    // Nothing while it runs, unless the caller waits.
    [[nodiscard]] std::optional<CommandOutcome> take_outcome(bool waits) const;

private:
    pid_t pid_ = 0;
    UniqueFd output_;
};

// Runs it detached, and waits.
CommandOutcome outcome_of(Words);
// The text of the last line that omxsup has begun with its name. Nothing if there is none.
std::optional<std::string> last_message_in(std::string_view output);
inline bool succeeds(Words words) { return outcome_of(std::move(words)).has_succeeded; }

}  // namespace omx
