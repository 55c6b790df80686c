// Relative time-outs that the kernel neither counts down nor remembers when their call is interrupted: a timespec that
// it only reads, or a socket's SO_RCVTIMEO and SO_SNDTIMEO. Restarted as it is, such a call would wait for its whole
// time again.
#pragma once
#include <chrono>
#include <optional>

#include "protocol/syscalls/guest_memory.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

struct RelativeTimeOut {
    std::chrono::nanoseconds length{};
    std::optional<unsigned> argument{};  // That points to the timespec. Empty for a socket.
    short socket_events = 0;             // What the call waits for, in the terms of poll.
    int socket_error = 0;                // Its errno when the time is over.
};

std::optional<unsigned> timespec_argument(uint64_t nr);
// Empty if the call does not block, or blocks without such a time-out.
std::optional<RelativeTimeOut> socket_time_out(HomeTid, uint64_t nr, const CallArgs&);
std::optional<RelativeTimeOut> relative_time_out(HomeTid, uint64_t nr, const CallArgs&, GuestMemory&);

// When the call began that a migration has interrupted, until its thread makes it again.
class InterruptedWait {
public:
    using Moment = std::chrono::steady_clock::time_point;

    void note(uint64_t nr, const CallArgs& args, Moment began) { nr_ = nr, args_ = args, began_ = began; }
    void forget() { began_.reset(); }
    // Answers once, and only for the same call.
    std::optional<Moment> take(uint64_t nr, const CallArgs&);

private:
    uint64_t nr_ = 0;
    CallArgs args_{};
    std::optional<Moment> began_;
};

}  // namespace omx
