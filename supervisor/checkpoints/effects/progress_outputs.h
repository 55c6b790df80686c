// The job's terminal, which is the only place where output may appear twice under recover = "auto".
#pragma once
#include "protocol/base/types.h"
#include "supervisor/checkpoints/effects/repeats.h"

namespace omx {

class ProgressOutputs {
public:
    // `messages` is the supervisor's copy of the job's stderr, and `command` the job's first process.
    ProgressOutputs(int messages, HomePid command) : messages_(messages), command_(command) {}

    // It is the command's controlling terminal, or the job's stderr.
    [[nodiscard]] bool is_terminal(int fd) const;
    [[nodiscard]] bool is_terminal_of_stderr(int fd) const;
    // The supervisor's line about a recovery goes to the job's stderr. This writes it where that does not reach.
    static void repeat_line(const Repeats&, std::string_view line);

private:
    int messages_;
    HomePid command_;
};

}  // namespace omx
