#include "supervisor/process/blocked_calls/wait_frame.h"

#include <poll.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/blobs.h"
#include "loader/os/vdso_symbols.h"
#include "loader/vdso/wait_frame.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"

namespace omx {

using namespace std::chrono;

namespace {
struct WaitFrame {
    uint64_t nr = 0;
    std::array<uint64_t, 4> args{};
    uint64_t return_to = 0;
    int64_t timed_out = 0;
    timespec left{};
    pollfd socket{};
    int64_t began_ns = 0;
    uint64_t padding = 0;  // Keeps the stack's alignment.
};
static_assert(offsetof(WaitFrame, nr) == OMX_WAIT_NR && offsetof(WaitFrame, args) == OMX_WAIT_ARGS);
static_assert(offsetof(WaitFrame, return_to) == OMX_WAIT_RETURN);
static_assert(offsetof(WaitFrame, timed_out) == OMX_WAIT_TIMED_OUT);
static_assert(offsetof(WaitFrame, socket.revents) == OMX_WAIT_REVENTS);
static_assert(sizeof(WaitFrame) + abi::kRedZoneBytes == OMX_WAIT_DEPTH);

uint64_t offset_of_wait_code() {
    static const uint64_t offset = vdso_symbol(our_vdso(), "__omx_wait").value_or(0);
    return offset;
}

bool is_wait_code(GuestMemory& memory, uint64_t address) {
    std::array<std::byte, 48> code{};
    return memory.read(GuestAddr(address), code) == code.size() &&
           std::ranges::equal(code, our_vdso().subspan(offset_of_wait_code(), code.size()));
}
}  // namespace

bool enter_wait_frame(user_regs_struct& regs, GuestMemory& memory, uint64_t vdso, const RelativeTimeOut& time_out,
                      steady_clock::time_point began) {
    uint64_t code = vdso + offset_of_wait_code();
    if (!is_wait_code(memory, code)) return false;
    bool behind = is_behind_interrupted_call(regs);
    auto& nr = behind ? regs.orig_rax : regs.rax;
    auto left = std::max<nanoseconds>(nanoseconds(0), began + time_out.length - steady_clock::now());
    WaitFrame frame{.nr = nr,
                    .args = {regs.rdi, regs.rsi, regs.rdx, regs.r10},
                    .return_to = behind ? regs.rip : regs.rip + abi::kSyscallBytes,
                    .timed_out = -int64_t{time_out.socket_error},
                    .left = {left / seconds(1), (left % seconds(1)).count()},
                    .socket = {static_cast<int>(regs.rdi), time_out.socket_events, 0},
                    .began_ns = nanoseconds(began.time_since_epoch()).count()};
    uint64_t at = regs.rsp - OMX_WAIT_DEPTH, left_at = at + offsetof(WaitFrame, left);
    if (memory.write(GuestAddr(at), std::as_bytes(std::span(&frame, 1))) != sizeof frame) return false;
    regs.rsp = at;
    regs.rip = behind ? code + abi::kSyscallBytes : code;
    if (time_out.argument) {
        (*time_out.argument == 2 ? regs.rdx : regs.r10) = left_at;
        return true;
    }
    nr = SYS_ppoll;
    regs.rip += OMX_WAIT_POLL_CALL;
    regs.rdi = at + offsetof(WaitFrame, socket), regs.rsi = 1, regs.rdx = left_at, regs.r10 = 0;
    return true;
}

std::optional<steady_clock::time_point> leave_wait_frame(user_regs_struct& regs, GuestMemory& memory) {
    bool behind = is_behind_interrupted_call(regs);
    auto& nr = behind ? regs.orig_rax : regs.rax;
    bool polls = nr == SYS_ppoll;
    if (!polls && !timespec_argument(nr)) return std::nullopt;
    uint64_t call = behind ? regs.rip - abi::kSyscallBytes : regs.rip;
    if (!is_wait_code(memory, polls ? call - OMX_WAIT_POLL_CALL : call)) return std::nullopt;
    WaitFrame frame;
    if (!read_object(memory, regs.rsp, frame)) return std::nullopt;
    nr = frame.nr;
    std::tie(regs.rdi, regs.rsi, regs.rdx, regs.r10) = std::tuple_cat(frame.args);
    regs.rip = behind ? frame.return_to : frame.return_to - abi::kSyscallBytes;
    regs.rsp += OMX_WAIT_DEPTH;
    return steady_clock::time_point(nanoseconds(frame.began_ns));
}

}  // namespace omx
