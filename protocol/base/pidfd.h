// Descriptors of processes. Unlike a pid, one never comes to mean another process.
#pragma once
#include <sys/syscall.h>

#include "protocol/base/unique_fd.h"
#include "protocol/base/waiting.h"

namespace omx {

// After a failure of either, errno says why.
inline UniqueFd open_pidfd(pid_t pid) { return UniqueFd(static_cast<int>(syscall(SYS_pidfd_open, pid, 0))); }
inline bool send_signal(int pidfd, int signal) {
    return syscall(SYS_pidfd_send_signal, pidfd, signal, nullptr, 0) == 0;
}

// False if the process still runs at the deadline. One without a descriptor counts as having exited.
inline bool await_exit(int pidfd, Deadline deadline = Deadline::max()) {
    return pidfd < 0 || await_events(pidfd, POLLIN, deadline);
}

}  // namespace omx
