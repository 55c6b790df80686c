#include "supervisor/process/blocked_calls/divisible_calls.h"

#include <sys/syscall.h>

#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/tracing/asleep.h"
#include "protocol/syscalls/judges.h"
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
    auto nr = static_cast<uint64_t>(call.nr);
    auto flags = message_flags_of(nr, call.args);
    if (nr == SYS_sendto) return flags & MSG_OOB;
    if (nr == SYS_recvfrom) return flags & MSG_WAITALL && flags & MSG_PEEK;
    if (nr == SYS_recvmmsg)
        return flags & MSG_WAITALL || (static_cast<uint32_t>(call.args[2]) > 1 && !(flags & MSG_WAITFORONE));
    if (nr != SYS_sendmsg && !(nr == SYS_recvmsg && flags & MSG_WAITALL)) return nr == SYS_sendmmsg;
    TraceeMemory memory(tid);
    return !divisible_message(nr, call.args, memory) && is_whole_stream(pid, static_cast<int>(call.args[0]));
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
