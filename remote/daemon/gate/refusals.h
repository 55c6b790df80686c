// Connections that the daemon refuses. It tells each peer why, without a process of its own and without waiting.
//
// Closing a TCP socket before the peer's hello has been read resets the connection, and the reset may overtake the
// answer. So a bounded number of sockets stay open for a moment.
#pragma once
#include <string>

#include "remote/daemon/gate/waiting_connections.h"

namespace omx {

class Refusals {
public:
    static constexpr size_t kMaxOpen = 64;
    static constexpr std::chrono::seconds kOpenFor{1};
    static constexpr unsigned kMaxLogLinesPerSecond = 10;

    explicit Refusals(Loop& loop)
        : open_(loop, kMaxOpen, kOpenFor, [this](int socket, auto&) { on_readable(socket); }) {}

    void refuse(UniqueFd socket, const std::string& reason);

private:
    void log(const std::string& reason);
    void on_readable(int socket);

    WaitingConnections<UniqueFd> open_;
    Deadline log_second_ends_;
    unsigned lines_this_second_ = 0;
};

}  // namespace omx
