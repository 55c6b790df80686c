// The two places where output may appear twice under recover = "auto": the job's stderr and its terminal.
#pragma once
#include <optional>

#include "loader/procfs/maps.h"
#include "supervisor/checkpoints/effects/repeats.h"

namespace omx {

class ProgressOutputs {
public:
    // `messages` is the supervisor's copy of the job's stderr, and `command` the job's first process.
    ProgressOutputs(int messages, HomePid command) : messages_(messages), command_(command) {}

    [[nodiscard]] bool is_stderr(FileId) const;
    // It is the command's controlling terminal, or the job's stderr.
    [[nodiscard]] bool is_terminal(int fd) const;
    [[nodiscard]] bool is_terminal_of_stderr(int fd) const;
    // The supervisor's line about a recovery goes to the job's stderr. This writes it where that does not reach.
    void repeat_line(const Repeats&, HomePid, std::string_view line) const;

private:
    int messages_;
    HomePid command_;
};

}  // namespace omx
