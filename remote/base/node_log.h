// The node's log: one line on stderr for each job and each move.
#pragma once
#include <poll.h>

#include "protocol/base/stderr.h"
#include "protocol/base/text.h"

namespace omx {

// Drops the line if stderr is a full pipe, so that a log that nobody reads stops no job.
inline void node_log(std::string_view line) {
    constexpr size_t kMaxBytes = 2000;
    pollfd log{STDERR_FILENO, POLLOUT, 0};
    if (poll(&log, 1, 0) == 1) print_to_stderr("omxsup node: {}\n", printable(line.substr(0, kMaxBytes)));
}

}  // namespace omx
