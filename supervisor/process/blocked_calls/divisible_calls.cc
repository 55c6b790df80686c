#include "supervisor/process/blocked_calls/divisible_calls.h"

#include <sys/syscall.h>

#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/tracing/asleep.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/blocked_calls/socket_waits.h"

namespace omx {

namespace {
// Descriptors go with the first bytes. Other ancillary data applies to all of them.
bool sends_only_descriptors(const msghdr& message, GuestMemory& memory) {
    cmsghdr first{};
    return read_object(memory, reinterpret_cast<uint64_t>(message.msg_control), first) &&
           first.cmsg_level == SOL_SOCKET && first.cmsg_type == SCM_RIGHTS &&
           CMSG_ALIGN(first.cmsg_len) >= message.msg_controllen;
}

bool is_indivisible(HomePid pid, HomeTid tid, const BlockedCall& call) {
    const auto& args = call.args;
    auto is_bound_message = [&] {
        TraceeMemory memory(tid);
        return !divisible_message(static_cast<uint64_t>(call.nr), args, memory) &&
               is_whole_stream(pid, static_cast<int>(args[0]));
    };
    switch (call.nr) {
        case SYS_sendmsg:
            return is_bound_message();
        case SYS_recvmsg:
            return args[2] & MSG_WAITALL && is_bound_message();
        case SYS_sendto:
            return args[3] & MSG_OOB;
        case SYS_recvfrom:
            return args[3] & MSG_WAITALL && args[3] & MSG_PEEK;
        case SYS_sendmmsg:
            return true;
        case SYS_recvmmsg:
            return args[3] & MSG_WAITALL || (static_cast<uint32_t>(args[2]) > 1 && !(args[3] & MSG_WAITFORONE));
        default:
            return false;
    }
}
}  // namespace

std::optional<msghdr> divisible_message(uint64_t nr, const CallArgs& args, GuestMemory& memory) {
    if (args[2] & (MSG_OOB | MSG_PEEK | MSG_FASTOPEN | MSG_ZEROCOPY)) return std::nullopt;
    msghdr message{};
    if (!read_object(memory, args[1], message)) return std::nullopt;
    // The first part of a receive overwrites the length of the control buffer, so only its address tells of one.
    bool is_divisible =
        nr == SYS_recvmsg ? !message.msg_control : !message.msg_controllen || sends_only_descriptors(message, memory);
    return is_divisible ? std::optional(message) : std::nullopt;
}

Status may_interrupt_calls(HomePid pid) {
    auto unanswered = unanswered_questions();
    for (auto tid : tasks_of(pid)) {
        auto call = blocked_call(tid);
        if (unanswered_questions() != unanswered) return fail("it waits for a file server");
        if (is_indivisible(pid, tid, call))
            return fail(fmt::format("thread {} waits in {}, which a migration would cut short", tid.value,
                                    call_name(static_cast<uint32_t>(call.nr))));
    }
    return {};
}

}  // namespace omx
