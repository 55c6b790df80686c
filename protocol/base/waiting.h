// Blocking waits for descriptors. A signal does not end them, and they look at least once however late it is.
#pragma once
#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <climits>
#include <span>

namespace omx {

using Deadline = std::chrono::steady_clock::time_point;

inline Deadline deadline_in(std::chrono::nanoseconds time) { return std::chrono::steady_clock::now() + time; }
inline bool has_passed(Deadline deadline) { return std::chrono::steady_clock::now() >= deadline; }

// False if nothing has happened by the deadline.
inline bool await_events(std::span<pollfd> awaited, Deadline deadline = Deadline::max()) {
    for (;;) {
        const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
        const int ready =
            poll(awaited.data(), awaited.size(), static_cast<int>(std::clamp<int64_t>(left.count(), 0, INT_MAX)));
        if (ready < 0 ? errno != EINTR : ready > 0 || has_passed(deadline)) return ready > 0;
    }
}

inline bool await_events(int fd, short events, Deadline deadline = Deadline::max()) {
    pollfd awaited{fd, events, 0};
    return await_events({&awaited, 1}, deadline);
}

// Whether the peer has closed the connection, or does so within that time. Its last bytes may still be unread.
inline bool has_hung_up(int socket, std::chrono::milliseconds patience = {}) {
    return await_events(socket, POLLRDHUP, deadline_in(patience));
}

}  // namespace omx
