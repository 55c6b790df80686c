#pragma once
#include <poll.h>

#include <chrono>

namespace omx {

// Whether the peer has closed the connection, or does so within that time. Its last bytes may still be unread.
inline bool has_hung_up(int socket, std::chrono::milliseconds patience = {}) {
    pollfd end{socket, POLLRDHUP, 0};
    return poll(&end, 1, static_cast<int>(patience.count())) == 1;
}

}  // namespace omx
