// A socket may have a time-out of its own (SO_RCVTIMEO, SO_SNDTIMEO). Calls that wait there end with EINTR at whatever wakes them,
// also a signal that is ignored, of which only a traced thread wakes (sock_intr_errno() in the kernel's net/sock.h).
#pragma once
#include <chrono>
#include <optional>

#include "protocol/base/types.h"

namespace omx {

struct SocketWait {
    std::chrono::nanoseconds longest{};      // it lasts so long at most
    int when_over = 0;                       // what the call then says: an errno
    short events = 0;                        // POLLIN or POLLOUT
    bool blocks = true;                      // false with O_NONBLOCK
};
// Of a thread's call with that first argument. nullopt: it doesn't wait at a socket, or for ever.
std::optional<SocketWait> socket_wait(HomeTid, uint64_t nr, uint64_t first);

// Whether a socket of a process takes and gives bytes without bounds of messages, and no error waits there to be told.
bool is_whole_stream(HomePid, int number);
// An integer at the level SOL_SOCKET, or -1 if the descriptor is no socket.
int socket_option(int fd, int name);

}  // namespace omx
