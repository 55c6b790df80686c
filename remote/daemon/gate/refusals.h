// Connections that the daemon refuses. It tells each peer why, without a process of its own and without waiting.
//
// Closing a TCP socket before the peer's hello has been read resets the connection, and the reset may overtake the
// answer. So a bounded number of sockets stay open for a moment.
#pragma once
#include <chrono>
#include <string>
#include <vector>

#include "protocol/event/alarm.h"

namespace omx {

class Refusals {
public:
    static constexpr size_t kMaxOpen = 64;
    static constexpr std::chrono::seconds kOpenFor{1};
    static constexpr unsigned kMaxLogLinesPerSecond = 10;

    // Makes its timer now, since a flood may leave no descriptor for it.
    explicit Refusals(Loop& loop) : loop_(loop) { expiry_.ring_in({}); }
    ~Refusals();
    Refusals(const Refusals&) = delete;
    Refusals& operator=(const Refusals&) = delete;

    void refuse(UniqueFd socket, const std::string& reason);

private:
    using Clock = std::chrono::steady_clock;
    struct Refused {
        UniqueFd socket;
        Clock::time_point until;
    };
    void log(const std::string& reason);
    void on_readable(int socket);
    void close_expired();
    void close(std::vector<Refused>::iterator);

    Loop& loop_;
    std::vector<Refused> open_;  // Oldest first.
    Alarm expiry_{loop_, [this] { close_expired(); }};
    Clock::time_point log_second_ends_;
    unsigned lines_this_second_ = 0;
};

}  // namespace omx
