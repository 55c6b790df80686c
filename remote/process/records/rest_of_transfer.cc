#include "remote/process/records/rest_of_transfer.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <bit>

#include "loader/vdso/rest_call.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/marshal.h"
#include "remote/process/records/guest.h"
#include "remote/process/records/guest_injector.h"

namespace omx {
namespace {

// The kernel would have gone on. Where a descriptor does not block, the rest ends with the count so far.
bool wants_all(const user_regs_struct& regs) {
    auto nr = regs.orig_rax;
    if (auto file = FileTransfer::of(nr, call_arguments(regs))) return file->writes && !file->offset;
    if (nr != SYS_sendto && nr != SYS_recvfrom && nr != SYS_sendmsg && nr != SYS_recvmsg) return false;
    uint64_t needed = row_of(nr).socket_events == POLLIN ? uint64_t{MSG_WAITALL} : 0;
    return (message_flags_of(nr, call_arguments(regs)) & (needed | MSG_OOB | MSG_PEEK | MSG_DONTWAIT)) == needed;
}

}  // namespace

bool is_long_with_control_data(GuestThread& t, uint32_t nr, const CallArgs& args) {
    if (nr != SYS_sendmsg && (nr != SYS_recvmsg || !(args[2] & MSG_WAITALL))) return false;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    msghdr message{};
    if (!read_object(memory, args[1], message) || message.msg_controllen == 0) return false;
    uint64_t all = 0;
    for (auto piece : iovecs_at(memory, std::bit_cast<uint64_t>(message.msg_iov), message.msg_iovlen))
        all += std::min<uint64_t>(piece.iov_len, kMaxPayload);
    return fills_frame(static_cast<int64_t>(std::min(all, kMaxPayload)));
}

void RestOfTransfer::on_result(GuestThread& t, uint32_t nr, int64_t result) {
    if (!fills_frame(result)) return;
    call_ = nr;
    interrupt(t);
}

void RestOfTransfer::on_stop(GuestThread& t) {
    auto nr = std::exchange(call_, std::nullopt);
    user_regs_struct regs{};
    if (!nr || !tracee::registers(t.tid, regs)) return;
    enter_rest(t, *nr, regs);
    tracee::set_registers(t.tid, regs);
}

// A rest that has a rest reuses the frame, because a goroutine's stack has little room to spare.
void enter_rest(GuestThread& t, uint32_t nr, user_regs_struct& regs) {
    if (!fills_frame(static_cast<int64_t>(regs.rax))) return;
    auto& p = *t.process;
    p.memory.through(t.tid);
    auto behind = pop_rest_frame(regs, p.vdsos.ours.start, p.memory);
    behind.orig_rax = nr;
    // The island stays on this node, so the frame must not lead into it.
    behind.rip = place_in_program(behind.rip, p.island.sites).value_or(behind.rip);
    auto transfer = wants_all(behind) ? unfinished_transfer(behind, p.memory) : std::nullopt;
    if (!transfer) return;
    if (auto rest = push_rest_frame(*transfer, p.vdsos.ours.start, p.memory)) {
        regs = *rest;
        return;
    }
    if (!p.lost) p.lost.emplace("its stack has no room for the rest of a long transfer", std::string(call_name(nr)));
    kill_guest(p);
}

}  // namespace omx
