#include "supervisor/process/blocked_calls/guarded_rest.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include "loader/os/local_files.h"
#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

short events_before_rest(HomePid pid, uint64_t nr, uint64_t descriptor) {
    auto file = get_descriptor(HomeTid(pid.value), static_cast<int>(descriptor));
    auto option = std::bind_front(socket_option, file.get());
    // A Unix socket gives its error to the half-done call, too.
    if (option(SO_TYPE) != SOCK_STREAM || option(SO_DOMAIN) == AF_UNIX) return 0;
    if (fcntl(file.get(), F_GETFL) & O_NONBLOCK || socket_wait(HomeTid(pid.value), nr, descriptor)) return 0;
    if (nr != SYS_recvfrom && nr != SYS_recvmsg) return POLLOUT;
    return option(SO_RCVLOWAT) == 1 ? POLLIN : 0;
}

}  // namespace omx
