#include "supervisor/process/records/rest_frame.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/blobs.h"
#include "loader/os/local_files.h"
#include "loader/tracing/tracee.h"
#include "loader/vdso/rest_call.h"
#include "loader/vdso/wait_frame.h"
#include "protocol/base/kernel_abi.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/blocked_calls/guarded_rest.h"
#include "supervisor/process/blocked_calls/socket_waits.h"
#include "supervisor/process/blocked_calls/wait_frame.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

namespace {
bool has_our_vdso_at(uint64_t vdso, ProcessMemory& memory) {
    std::array<std::byte, 48> code{};
    return memory.read(GuestAddr(vdso + rest_call_offset()), code) == code.size() &&
           std::ranges::equal(code, our_vdso().subspan(rest_call_offset(), code.size()));
}

std::optional<uint64_t> vdso_of(const DeputyThread& t, ProcessMemory& memory) {
    auto& vdsos = t.process->vdsos;
    if (!vdsos) vdsos = vdsos_of(t.tid);
    uint64_t vdso = vdsos->ours.start;
    return vdso && has_our_vdso_at(vdso, memory) ? std::optional(vdso) : std::nullopt;
}

std::optional<msghdr> message_in(const user_regs_struct& regs, ProcessMemory& memory) {
    return divisible_message(regs.orig_rax, call_arguments(regs), memory);
}

UniqueFd file_of(HomePid pid, uint64_t number) { return get_descriptor(HomeTid(pid.value), static_cast<int>(number)); }

bool is_pipe(const UniqueFd& file) {
    struct stat facts{};
    return cached_stat(file.get(), facts) && S_ISFIFO(facts.st_mode);
}

// 0 if it is no socket.
int socket_type(const UniqueFd& file) { return std::max(0, socket_option(file.get(), SO_TYPE)); }

// The rest would wait for all of that time again.
bool has_time_out(HomePid pid, const user_regs_struct& regs) {
    auto nr = regs.orig_rax == SYS_splice ? SYS_read : regs.orig_rax;
    return socket_wait(HomeTid(pid.value), nr, regs.rdi).has_value();
}

bool may_be_interrupted(HomePid pid, const user_regs_struct& regs, ProcessMemory& memory) {
    switch (regs.orig_rax) {
        case SYS_write:
        case SYS_writev:
        case SYS_sendto:
        case SYS_recvfrom:  // Without a look at its file, nobody would know whether it is over.
            return file_of(pid, regs.rdi) && !(regs.orig_rax == SYS_recvfrom && regs.r10 & MSG_PEEK);
        case SYS_pwritev2:
            return regs.r10 == ~uint64_t{0} && file_of(pid, regs.rdi);
        case SYS_sendmsg:
        case SYS_recvmsg: {
            int type = socket_type(file_of(pid, regs.rdi));
            return type && (type != SOCK_STREAM || message_in(regs, memory));
        }
        // For a pipe these two wait only before their first byte.
        case SYS_sendfile: {
            auto out = file_of(pid, regs.rdi);
            return is_pipe(out) || socket_type(out) == SOCK_STREAM;
        }
        case SYS_splice:
            return is_pipe(file_of(pid, regs.rdx));
        default:
            return false;
    }
}
}  // namespace

bool can_finish_in_frame(const DeputyThread& t, const user_regs_struct& regs) {
    auto pid = t.process->pid;
    constexpr size_t kFrameBytes = OMX_REST_DEPTH - 128;  // The rest is the red zone.
    TraceeMemory memory(t.tid);
    return may_be_interrupted(pid, regs, memory) && !has_time_out(pid, regs) && vdso_of(t, memory) &&
           memory.writable(GuestAddr(regs.rsp - OMX_REST_DEPTH), kFrameBytes) == kFrameBytes;
}

std::optional<user_regs_struct> enter_rest_frame(const DeputyThread& t, const LongWrite& w, ProcessMemory& memory) {
    auto vdso = vdso_of(t, memory);
    return vdso ? write_rest_frame(t.process->pid, w, *vdso, memory) : std::nullopt;
}

std::optional<user_regs_struct> write_rest_frame(HomePid pid, const LongWrite& w, uint64_t vdso,
                                                 ProcessMemory& memory) {
    auto regs = push_rest_frame(w, vdso, memory);
    if (regs && events_before_rest(pid, regs->rax, regs->rdi)) regs->rdi = marked_as_rest(regs->rdi);
    return regs;
}

// False if the thread is not at the call for a rest, or cannot wait for it in this way.
static bool enter_poll(const DeputyThread& t, user_regs_struct& regs) {
    TraceeMemory memory(t.tid);
    bool is_in_call = begins_again(-static_cast<int64_t>(regs.rax));
    uint64_t vdso = regs.rip - (is_in_call ? 2 : 0) - rest_call_offset();
    if (!has_our_vdso_at(vdso, memory)) return false;
    auto nr = is_in_call ? regs.orig_rax : regs.rax;
    auto file = file_of(t.process->pid, regs.rdi);
    // Other devices may never report that they are ready. At a socket with a time-out, any handler ends the call.
    bool can_be_polled = is_pipe(file) || socket_type(file) || isatty(file.get());
    if (!can_be_polled || socket_wait(t.tid, nr, regs.rdi)) return false;
    bool receives = nr == SYS_recvfrom || nr == SYS_recvmsg;
    RelativeTimeOut never{.length = std::chrono::years(30), .socket_events = receives ? short{POLLIN} : short{POLLOUT}};
    if (!enter_wait_frame(regs, memory, vdso, never, std::chrono::steady_clock::now())) return false;
    if (is_in_call) regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    return true;
}

void guard_rest(const DeputyThread& t, user_regs_struct& regs) {
    if (is_marked_as_rest(regs.rdi)) enter_poll(t, regs);
}

void poll_before_rest(const DeputyThread& t) {
    user_regs_struct regs{};
    if (tracee::registers(t.tid, regs) && enter_poll(t, regs)) tracee::set_registers(t.tid, regs);
}

}  // namespace omx
