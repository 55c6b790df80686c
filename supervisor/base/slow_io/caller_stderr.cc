#include "supervisor/base/slow_io/caller_stderr.h"

#include <poll.h>
#include <sys/stat.h>

#include "protocol/base/pidfd.h"
#include "supervisor/base/os/output.h"
#include "supervisor/base/slow_io/packed_output.h"

namespace omx {

bool reader_awaits_end(int fd) {
    struct stat status{};
    return !packed_file(fd) && fstat(fd, &status) == 0 && (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode));
}

CallerStderr::CallerStderr(Loop& loop, int fd, HomePid command, Loop::Handler before_closing) : loop_(loop) {
    if (!reader_awaits_end(fd)) return;
    auto pidfd = open_pidfd(command.value);
    if (!pidfd) {
        if (errno == ESRCH) redirect_to_null(fd);
        return;
    }
    command_ = std::move(pidfd);
    loop_.watch_readable(command_.get(), [this, fd, last_words = std::move(before_closing)] {
        // The pidfd can also wake us when a thread's exec replaces the main thread.
        if (pollfd end{.fd = command_.get(), .events = POLLIN}; poll(&end, 1, 0) == 0) return;
        last_words();
        redirect_to_null(fd);
        loop_.unwatch_readable(command_.get());
    });
}

CallerStderr::~CallerStderr() {
    if (command_) loop_.unwatch_readable(command_.get());
}

}  // namespace omx
