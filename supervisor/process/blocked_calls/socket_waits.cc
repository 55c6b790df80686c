#include "supervisor/process/blocked_calls/socket_waits.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>

#include <algorithm>
#include <cerrno>

#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "protocol/syscalls/table.h"

namespace omx {

std::optional<SocketWait> socket_wait(HomeTid tid, uint64_t nr, uint64_t first) {
    short events = row_of(nr).socket_events;
    if (!events) return std::nullopt;
    int option = events == POLLIN ? SO_RCVTIMEO : SO_SNDTIMEO;
    auto process = TaskStatus(tid).number("Tgid").value_or(tid.value);
    auto file = get_descriptor(HomeTid(static_cast<pid_t>(process)), static_cast<int>(first));
    timeval limit{};
    socklen_t bytes = sizeof limit;
    if (!file || getsockopt(file.get(), SOL_SOCKET, option, &limit, &bytes) < 0) return std::nullopt;
    constexpr time_t kThirtyYears = 1'000'000'000;                  // more may be set than nanoseconds can count
    auto longest = std::chrono::seconds(std::min(limit.tv_sec, kThirtyYears)) + std::chrono::microseconds(limit.tv_usec);
    if (longest.count() == 0) return std::nullopt;
    return SocketWait{longest, nr == SYS_connect ? EINPROGRESS : EAGAIN, events, !(fcntl(file.get(), F_GETFL) & O_NONBLOCK)};
}

int socket_option(int fd, int name) {
    int value = -1;
    socklen_t bytes = sizeof value;
    return getsockopt(fd, SOL_SOCKET, name, &value, &bytes) == 0 ? value : -1;
}

bool is_whole_stream(HomePid pid, int number) {
    auto file = get_descriptor(HomeTid(pid.value), number);
    pollfd look{file.get(), 0, 0};
    return socket_option(file.get(), SO_TYPE) == SOCK_STREAM && !(poll(&look, 1, 0) > 0 && look.revents & POLLERR);
}

}  // namespace omx
