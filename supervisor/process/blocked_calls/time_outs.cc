#include "supervisor/process/blocked_calls/time_outs.h"

#include <sys/socket.h>

#include <algorithm>
#include <utility>

#include "loader/tracing/asleep.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

using namespace std::chrono;

namespace {
bool flags_forbid_waiting(uint64_t nr, const CallArgs& args) {
    constexpr uint64_t kReceivesAtOnce = MSG_DONTWAIT | MSG_ERRQUEUE | MSG_OOB;
    if (row_of(nr).transfers) return args[2] == 0;
    return message_flags_of(nr, args) & (row_of(nr).socket_events == POLLIN ? kReceivesAtOnce : uint64_t{MSG_DONTWAIT});
}
}  // namespace

std::optional<unsigned> timespec_argument(uint64_t nr) {
    auto limit = row_of(nr).time_out;
    return limit.kind == TimeOutArg::constant ? std::optional<unsigned>(limit.argument) : std::nullopt;
}

std::optional<RelativeTimeOut> socket_time_out(HomeTid tid, uint64_t nr, const CallArgs& args) {
    auto wait = flags_forbid_waiting(nr, args) ? std::nullopt : socket_wait(tid, nr, args[0]);
    if (!wait || !wait->blocks) return std::nullopt;
    return RelativeTimeOut{.length = wait->longest, .socket_events = wait->events, .socket_error = wait->when_over};
}

std::optional<RelativeTimeOut> relative_time_out(HomeTid tid, uint64_t nr, const CallArgs& args, GuestMemory& memory) {
    auto argument = timespec_argument(nr);
    if (!argument) return socket_time_out(tid, nr, args);
    auto length = read_time_out(memory, args[*argument], kEndlessWait);
    return length ? std::optional(RelativeTimeOut{.length = *length, .argument = argument}) : std::nullopt;
}

// Only the arguments that all of these calls have are compared.
std::optional<InterruptedWait::Moment> InterruptedWait::take(uint64_t nr, const CallArgs& args) {
    constexpr size_t kCompared = 3;
    if (!timespec_argument(nr) && !row_of(nr).socket_events) return std::nullopt;  // Others restart with what is left.
    if (!began_ || nr != nr_ || !std::equal(args.begin(), args.begin() + kCompared, args_.begin())) return std::nullopt;
    return std::exchange(began_, std::nullopt);
}

}  // namespace omx
