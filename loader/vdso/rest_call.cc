#include "loader/vdso/rest_call.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <bit>

#include "loader/blobs.h"
#include "loader/os/call_registers.h"
#include "loader/os/vdso_symbols.h"
#include "loader/vdso/wait_frame.h"
#include "protocol/base/kernel_abi.h"

namespace omx {
namespace {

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
static_assert(sizeof(RestFrame) + abi::kRedZoneBytes == OMX_REST_DEPTH);

bool has_message(uint64_t nr) { return nr == SYS_sendmsg || nr == SYS_recvmsg; }

// Fills in the frame at `regs.rsp` and the arguments for a call with iovecs. False if its message cannot be read.
bool plan_pieces(const LongWrite& w, GuestMemory& memory, RestFrame& frame, user_regs_struct& regs) {
    const bool in_message = has_message(frame.nr);
    msghdr message{};
    if (in_message && !read_object(memory, w.regs.rsi, message)) return false;
    const uint64_t pieces_at = in_message ? std::bit_cast<uint64_t>(message.msg_iov) : w.regs.rsi;
    auto arguments = [&](msghdr& own, size_t offset, uint64_t pieces, uint64_t count) {
        own.msg_iov = std::bit_cast<iovec*>(pieces);
        own.msg_iovlen = count;
        return in_message ? std::array<uint64_t, 2>{regs.rsp + offset, w.regs.rdx}
                          : std::array<uint64_t, 2>{pieces, count};
    };
    size_t tail = 0;
    uint64_t tail_start = 0;
    for (; tail_start < w.done; tail++) tail_start += w.pieces[tail].iov_len;
    frame.tail_args = arguments(frame.tail_message, offsetof(RestFrame, tail_message), pieces_at + tail * sizeof(iovec),
                                w.pieces.size() - tail);
    auto first = frame.tail_args;
    if (const uint64_t left = tail_start - w.done) {
        const auto& piece = w.pieces[tail - 1];
        frame.begun = {std::bit_cast<void*>(std::bit_cast<uint64_t>(piece.iov_base) + piece.iov_len - left), left};
        first = arguments(frame.begun_message, offsetof(RestFrame, begun_message),
                          regs.rsp + offsetof(RestFrame, begun), 1);
        if (tail_start < w.total) frame.minus_tail_start = -tail_start;
    }
    regs.rsi = first[0];
    regs.rdx = first[1];
    return true;
}

}  // namespace

std::vector<iovec> iovecs_at(GuestMemory& memory, uint64_t address, uint64_t count) {
    std::vector<iovec> pieces(count <= UIO_MAXIOV ? count : 0);
    auto bytes = std::as_writable_bytes(std::span(pieces));
    return memory.read(GuestAddr(address), bytes) == bytes.size() ? pieces : std::vector<iovec>();
}

std::optional<LongWrite> unfinished_transfer(const user_regs_struct& regs, GuestMemory& memory) {
    constexpr uint64_t kLongestTransfer = 0x7ffff000;  // The kernel's MAX_RW_COUNT.
    LongWrite w{.regs = regs, .done = regs.rax};
    if (has_message(regs.orig_rax)) {
        auto message = read_at<msghdr>(memory, regs.rsi).value_or(msghdr());
        w.pieces = iovecs_at(memory, std::bit_cast<uint64_t>(message.msg_iov), message.msg_iovlen);
    } else if (regs.orig_rax == SYS_writev || regs.orig_rax == SYS_pwritev2) {
        w.pieces = iovecs_at(memory, regs.rsi, regs.rdx);
    } else if (regs.orig_rax == SYS_sendfile) {
        w.total = std::min<uint64_t>(regs.r10, kLongestTransfer);
    } else {
        w.total = regs.orig_rax == SYS_getrandom ? regs.rsi : regs.rdx;
    }
    for (const auto& piece : w.pieces) w.total += piece.iov_len;
    return w.done < std::min(w.total, kLongestTransfer) ? std::optional(std::move(w)) : std::nullopt;
}

void skip_what_is_done(const LongWrite& w, user_regs_struct& regs) {
    if (w.regs.orig_rax == SYS_sendfile) {
        regs.r10 = w.total - w.done;  // The kernel has advanced the offset.
    } else if (w.regs.orig_rax == SYS_getrandom) {
        regs.rdi += w.done;
        regs.rsi -= w.done;
    } else {
        regs.rsi += w.done;
        regs.rdx -= w.done;
    }
}

std::optional<user_regs_struct> push_rest_frame(const LongWrite& w, uint64_t vdso, GuestMemory& memory) {
    RestFrame frame{.nr = w.regs.orig_rax,
                    .args = {w.regs.rdi, w.regs.rsi, w.regs.rdx, w.regs.r10},
                    .return_to = w.regs.rip,
                    .done = w.done};
    auto regs = w.regs;
    point_at_call(regs, vdso + rest_call_offset(), frame.nr, call_arguments(regs));
    regs.rsp -= OMX_REST_DEPTH;
    if (w.pieces.empty()) {
        skip_what_is_done(w, regs);
    } else if (!plan_pieces(w, memory, frame, regs)) {
        return std::nullopt;
    }
    if (memory.write(GuestAddr(regs.rsp), std::as_bytes(std::span(&frame, 1))) != sizeof frame) return std::nullopt;
    return regs;
}

user_regs_struct pop_rest_frame(user_regs_struct regs, uint64_t vdso, GuestMemory& memory) {
    RestFrame frame;
    if (!is_behind_rest_call(regs.rip, vdso) || !read_object(memory, regs.rsp, frame)) return regs;
    regs.rax += frame.done;
    std::tie(regs.rdi, regs.rsi, regs.rdx, regs.r10) = std::tuple_cat(frame.args);
    regs.rip = frame.return_to;
    regs.rsp += OMX_REST_DEPTH;
    return regs;
}

user_regs_struct return_from_rest(user_regs_struct regs, uint64_t vdso, GuestMemory& memory) {
    RestFrame frame;
    const auto result = static_cast<int64_t>(regs.rax);
    const bool is_restarted = -result >= abi::kErestartSys && -result <= abi::kErestartBlock;
    if (!is_behind_rest_call(regs.rip, vdso) || is_restarted || !read_object(memory, regs.rsp, frame)) return regs;
    const auto bytes = static_cast<uint64_t>(std::max<int64_t>(result, 0));
    if (frame.done + bytes + frame.minus_tail_start == 0) return regs;
    regs.rax = bytes;
    return pop_rest_frame(regs, vdso, memory);
}

bool is_behind_rest_call(uint64_t rip, uint64_t vdso) {
    return vdso && rip == vdso + rest_call_offset() + abi::kSyscallBytes;
}

uint64_t rest_call_offset() {
    static const uint64_t kOffset = vdso_symbol(our_vdso(), "__omx_rest").value_or(0);
    return kOffset;
}

bool end_rest_call(user_regs_struct& regs, uint64_t vdso, GuestMemory& memory) {
    constexpr uint64_t kNoTail = 0;
    if (!is_behind_rest_call(regs.rip, vdso)) return false;
    auto result = static_cast<int64_t>(regs.rax);
    if (result > 0)
        memory.write(GuestAddr(regs.rsp + OMX_REST_MINUS_TAIL_START), std::as_bytes(std::span(&kNoTail, 1)));
    // ERESTARTNOINTR stays: the deputy may have made that call already, and the thread repeats it to get the count.
    if (result != -abi::kErestartSys) return false;
    regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    return true;
}

}  // namespace omx
