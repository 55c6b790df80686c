// Another omxsup command that runs beside `top`, so that a long move does not freeze the screen. It owns that
// command's output. The command goes on if `top` exits.
#pragma once
#include <optional>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class BackgroundCommand {
public:
    static Result<BackgroundCommand> start(std::vector<std::string> words);

    // Its lines, once it has exited.
    [[nodiscard]] std::optional<std::vector<std::string>> take_output() const;

private:
    pid_t pid_ = 0;
    UniqueFd output_;
};

}  // namespace omx
