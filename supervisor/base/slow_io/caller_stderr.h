// A supervisor writes its messages to a copy of its caller's standard error. If that is a pipe or a socket, the caller
// may read it to its end, as `$(omxsup run … 2>&1)` and ssh do. So the copy is closed when the command exits, even
// though a daemon that the command has left behind keeps the supervisor alive.
#pragma once
#include "protocol/base/types.h"
#include "protocol/event/loop.h"

namespace omx {

// True for pipes and sockets. Nobody waits for the end of a terminal or a file.
bool reader_awaits_end(int fd);

class CallerStderr {
public:
    // Does not own `fd`, and redirects it to /dev/null once `command` has exited.
    CallerStderr(Loop& loop, int fd, HomePid command, Loop::Handler before_closing);
    ~CallerStderr();
    CallerStderr(const CallerStderr&) = delete;
    CallerStderr& operator=(const CallerStderr&) = delete;

private:
    Loop& loop_;
    UniqueFd command_;  // Its pidfd.
};

}  // namespace omx
