#include "supervisor/process/rest_frame.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/blobs.h"
#include "loader/os/vdso_symbols.h"
#include "loader/vdso/wait_frame.h"
#include "remote/cache/lazy_space.h"
#include "supervisor/calls/socket_waits.h"
#include "supervisor/process/deputies.h"

namespace omx {

namespace {
constexpr uint64_t kRedZoneBytes = 128;
constexpr uint64_t kLongestTransfer = 0x7ffff000;  // The kernel's MAX_RW_COUNT.

// A copy of all iovecs might not fit on the stack. So the piece that is begun is one call, and the pieces behind it,
// the tail, are another.
struct RestFrame {
    uint64_t nr = 0;
    std::array<uint64_t, 4> args{};
    uint64_t return_to = 0;
    uint64_t done = 0;
    uint64_t minus_tail_start = 0;  // 0 if there is no second call.
    std::array<uint64_t, 2> tail_args{};
    iovec begun{};
    msghdr begun_message{}, tail_message{};
};
static_assert(offsetof(RestFrame, nr) == OMX_WAIT_NR && offsetof(RestFrame, args) == OMX_WAIT_ARGS);
static_assert(offsetof(RestFrame, return_to) == OMX_WAIT_RETURN && offsetof(RestFrame, done) == OMX_REST_DONE);
static_assert(offsetof(RestFrame, minus_tail_start) == OMX_REST_MINUS_TAIL_START);
static_assert(offsetof(RestFrame, tail_args) == OMX_REST_TAIL_ARGS);
static_assert(sizeof(RestFrame) + kRedZoneBytes == OMX_REST_DEPTH);

bool has_message(uint64_t nr) { return nr == SYS_sendmsg || nr == SYS_recvmsg; }

uint64_t rest_offset() {
    static const uint64_t kOffset = vdso_symbol(our_vdso(), "__omx_rest").value_or(0);
    return kOffset;
}

std::optional<uint64_t> rest_code(const DeputyThread& t, ProcessMemory& memory) {
    auto& vdsos = t.process->vdsos;
    if (!vdsos) vdsos = vdsos_of(t.tid);
    uint64_t vdso = vdsos->ours.start;
    uint64_t offset = rest_offset();
    std::array<std::byte, 48> code{};
    bool is_there = vdso && memory.read(GuestAddr(vdso + offset), code) == code.size() &&
                    std::ranges::equal(code, our_vdso().subspan(offset, code.size()));
    return is_there ? std::optional(vdso + offset) : std::nullopt;
}

std::optional<msghdr> message_of(const user_regs_struct& regs, ProcessMemory& memory) {
    msghdr message{};
    auto bytes = std::as_writable_bytes(std::span(&message, 1));
    return memory.read(GuestAddr(regs.rsi), bytes) == bytes.size() ? std::optional(message) : std::nullopt;
}

// Ancillary data and these flags would mean something else in several calls than in one.
bool may_be_split(const msghdr& message, uint64_t flags) {
    return message.msg_controllen == 0 && !(flags & (MSG_OOB | MSG_PEEK | MSG_FASTOPEN));
}

UniqueFd file_of(HomePid pid, uint64_t number) {
    return take_descriptor(HomeTid(pid.value), static_cast<int>(number)).value_or(UniqueFd());
}

bool is_pipe(const UniqueFd& file) {
    struct stat facts{};
    return fstat(file.get(), &facts) == 0 && S_ISFIFO(facts.st_mode);
}

// 0 if it is no socket.
int socket_type(const UniqueFd& file) {
    int type = 0;
    socklen_t bytes = sizeof type;
    return getsockopt(file.get(), SOL_SOCKET, SO_TYPE, &type, &bytes) == 0 ? type : 0;
}

// The rest would wait for all of that time again.
bool has_time_out(HomePid pid, const user_regs_struct& regs) {
    auto nr = regs.orig_rax == SYS_sendfile ? SYS_write : regs.orig_rax == SYS_splice ? SYS_read : regs.orig_rax;
    return socket_wait(HomeTid(pid.value), nr, regs.rdi).has_value();
}

bool may_be_interrupted(HomePid pid, const user_regs_struct& regs, ProcessMemory& memory) {
    switch (regs.orig_rax) {
        case SYS_write:
        case SYS_writev:
        case SYS_sendto:
        case SYS_recvfrom:  // Without a look at its file, nobody would know whether it is over.
            return file_of(pid, regs.rdi) && !(regs.orig_rax == SYS_recvfrom && regs.r10 & MSG_PEEK);
        case SYS_sendmsg:
        case SYS_recvmsg: {
            auto message = message_of(regs, memory);
            int type = socket_type(file_of(pid, regs.rdi));
            return message && type && (type != SOCK_STREAM || may_be_split(*message, regs.rdx));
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

// Fills in the frame at `at` and the arguments for a call with iovecs. False: its message cannot be read.
bool plan_pieces(const LongWrite& w, ProcessMemory& memory, uint64_t at, RestFrame& frame, user_regs_struct& regs) {
    bool in_message = has_message(frame.nr);
    auto message = in_message ? message_of(w.regs, memory) : msghdr{};
    if (!message) return false;
    uint64_t pieces_at = in_message ? reinterpret_cast<uint64_t>(message->msg_iov) : w.regs.rsi;
    auto arguments = [&](msghdr& own, size_t offset, uint64_t pieces, uint64_t count) {
        own.msg_iov = reinterpret_cast<iovec*>(pieces), own.msg_iovlen = count;
        return in_message ? std::array<uint64_t, 2>{at + offset, w.regs.rdx} : std::array<uint64_t, 2>{pieces, count};
    };
    size_t tail = 0;
    uint64_t tail_start = 0;
    while (tail_start < w.done) tail_start += w.pieces[tail++].iov_len;
    frame.tail_args = arguments(frame.tail_message, offsetof(RestFrame, tail_message), pieces_at + tail * sizeof(iovec),
                                w.pieces.size() - tail);
    auto first = frame.tail_args;
    if (uint64_t left = tail_start - w.done) {
        auto& piece = w.pieces[tail - 1];
        frame.begun = {static_cast<std::byte*>(piece.iov_base) + (piece.iov_len - left), left};
        first = arguments(frame.begun_message, offsetof(RestFrame, begun_message), at + offsetof(RestFrame, begun), 1);
        if (tail_start < w.total) frame.minus_tail_start = -tail_start;
    }
    regs.rsi = first[0], regs.rdx = first[1];
    return true;
}
}  // namespace

bool needs_rest_frame(const LongWrite& w) { return has_message(w.regs.orig_rax) || w.regs.orig_rax == SYS_sendfile; }

std::optional<LongWrite> woken_from_transfer(HomePid pid, const user_regs_struct& regs, ProcessMemory& memory) {
    LongWrite w{.regs = regs, .pieces = {}, .total = 0, .done = regs.rax};
    if (!needs_rest_frame(w)) return woken_from_write(pid, regs, memory);
    if (static_cast<int64_t>(regs.rax) <= 0) return std::nullopt;
    if (regs.orig_rax == SYS_sendfile) {
        w.total = std::min<uint64_t>(regs.r10, kLongestTransfer);
    } else {
        bool wants_all = !(regs.rdx & MSG_DONTWAIT) && (regs.orig_rax == SYS_sendmsg || regs.rdx & MSG_WAITALL);
        auto message = wants_all ? message_of(regs, memory) : std::nullopt;
        if (!message || !may_be_split(*message, regs.rdx) || message->msg_iovlen > UIO_MAXIOV) return std::nullopt;
        w.pieces.resize(message->msg_iovlen);
        auto bytes = std::as_writable_bytes(std::span(w.pieces));
        if (memory.read(GuestAddr(reinterpret_cast<uint64_t>(message->msg_iov)), bytes) != bytes.size())
            return std::nullopt;
        for (auto& piece : w.pieces) w.total += piece.iov_len;
    }
    if (w.done >= w.total || !is_whole_stream(pid, static_cast<int>(regs.rdi))) return std::nullopt;
    if (fcntl(file_of(pid, regs.rdi).get(), F_GETFL) & O_NONBLOCK || has_time_out(pid, regs)) return std::nullopt;
    return w;
}

bool can_finish_in_frame(const DeputyThread& t, const user_regs_struct& regs) {
    auto pid = t.process->pid;
    ProcessMemory memory;
    memory.through(t.tid);
    return may_be_interrupted(pid, regs, memory) && !has_time_out(pid, regs) && rest_code(t, memory) &&
           memory.writable(GuestAddr(regs.rsp - OMX_REST_DEPTH), sizeof(RestFrame)) == sizeof(RestFrame);
}

std::optional<user_regs_struct> enter_rest_frame(const DeputyThread& t, const LongWrite& w, ProcessMemory& memory) {
    auto code = rest_code(t, memory);
    return code ? write_rest_frame(w, *code - rest_offset(), memory) : std::nullopt;
}

std::optional<user_regs_struct> write_rest_frame(const LongWrite& w, uint64_t vdso, ProcessMemory& memory) {
    auto regs = begun_anew(w);
    RestFrame frame{
        .nr = regs.rax, .args = {regs.rdi, regs.rsi, regs.rdx, regs.r10}, .return_to = w.regs.rip, .done = w.done};
    regs.rsp -= OMX_REST_DEPTH;
    regs.rip = vdso + rest_offset();
    if (frame.nr == SYS_sendfile)
        regs.r10 = w.total - w.done;  // The kernel has advanced the offset.
    else if (w.pieces.empty())
        regs.rsi += w.done, regs.rdx -= w.done;
    else if (!plan_pieces(w, memory, regs.rsp, frame, regs))
        return std::nullopt;
    if (memory.write(GuestAddr(regs.rsp), std::as_bytes(std::span(&frame, 1))) != sizeof frame) return std::nullopt;
    return regs;
}

}  // namespace omx
