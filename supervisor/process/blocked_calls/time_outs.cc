#include "supervisor/process/blocked_calls/time_outs.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>
#include <utility>

#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

using namespace std::chrono;

namespace {
bool flags_forbid_waiting(uint64_t nr, const CallArgs& args) {
    constexpr uint64_t kReceivesAtOnce = MSG_DONTWAIT | MSG_ERRQUEUE | MSG_OOB;
    switch (nr) {
        case SYS_recvfrom:
        case SYS_recvmmsg:
            return args[3] & kReceivesAtOnce;
        case SYS_recvmsg:
            return args[2] & kReceivesAtOnce;
        case SYS_sendto:
        case SYS_sendmmsg:
            return args[3] & MSG_DONTWAIT;
        case SYS_sendmsg:
            return args[2] & MSG_DONTWAIT;
        case SYS_read:
        case SYS_readv:
        case SYS_write:
        case SYS_writev:
            return args[2] == 0;
        default:
            return false;
    }
}
}  // namespace

std::optional<unsigned> timespec_argument(uint64_t nr) {
    switch (nr) {
        case SYS_rt_sigtimedwait:
            return 2;
        case SYS_epoll_pwait2:
        case SYS_semtimedop:
            return 3;
        default:
            return std::nullopt;
    }
}

std::optional<RelativeTimeOut> socket_time_out(HomeTid tid, uint64_t nr, const CallArgs& args) {
    auto wait = flags_forbid_waiting(nr, args) ? std::nullopt : socket_wait(tid, nr, args[0]);
    if (!wait || !wait->blocks) return std::nullopt;
    return RelativeTimeOut{.length = wait->longest, .socket_events = wait->events, .socket_error = wait->when_over};
}

std::optional<RelativeTimeOut> relative_time_out(HomeTid tid, uint64_t nr, const CallArgs& args, GuestMemory& memory) {
    auto argument = timespec_argument(nr);
    if (!argument) return socket_time_out(tid, nr, args);
    timespec time{};
    if (!args[*argument] || !read_object(memory, args[*argument], time)) return std::nullopt;
    constexpr int64_t kBillion = 1'000'000'000;  // So many seconds are as good as for ever.
    if (time.tv_sec < 0 || time.tv_sec > kBillion || time.tv_nsec < 0 || time.tv_nsec >= kBillion) return std::nullopt;
    return RelativeTimeOut{.length = seconds(time.tv_sec) + nanoseconds(time.tv_nsec), .argument = argument};
}

// Only the arguments that all of these calls have are compared.
std::optional<InterruptedWait::Moment> InterruptedWait::take(uint64_t nr, const CallArgs& args) {
    constexpr size_t kCompared = 3;
    if (!timespec_argument(nr) && !may_wait_at_socket(nr)) return std::nullopt;  // Others restart with what is left.
    if (!began_ || nr != nr_ || !std::equal(args.begin(), args.begin() + kCompared, args_.begin())) return std::nullopt;
    return std::exchange(began_, std::nullopt);
}

}  // namespace omx
