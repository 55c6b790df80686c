#include "loader/vdso/clock_calls.h"

#include <algorithm>
#include <array>

#include "loader/os/call_registers.h"
#include "loader/vdso/our_vdso.h"
#include "loader/vdso/vdso_detours.h"

namespace omx {
namespace {

// At these instructions of clocks.S, rdi and rsi still hold the function's arguments. The other system calls there
// serve only a kernel without a vDSO. The offsets are as fixed as the code (vdso.S).
struct ClockCall {
    uint64_t offset;
    const char* function;
    bool has_frame;
};
constexpr std::array kClockCalls{ClockCall{.offset = 0x91e, .function = "__vdso_clock_gettime", .has_frame = true},
                                 ClockCall{.offset = 0xc23, .function = "__vdso_gettimeofday", .has_frame = true},
                                 ClockCall{.offset = 0xdfb, .function = "__vdso_clock_getres", .has_frame = false}};

bool pop_clock_frame(user_regs_struct& regs, GuestMemory& memory) {
    struct {
        std::array<uint64_t, 3> locals;
        uint64_t rbx, rbp, r12, r13, r14, r15;
    } frame{};
    if (!read_object(memory, regs.rsp, frame)) return false;
    regs.rbx = frame.rbx;
    regs.rbp = frame.rbp;
    regs.r12 = frame.r12;
    regs.r13 = frame.r13;
    regs.r14 = frame.r14;
    regs.r15 = frame.r15;
    regs.rsp += sizeof frame;
    return true;
}

bool return_to_caller(user_regs_struct& regs, GuestMemory& memory) {
    if (!read_object(memory, regs.rsp, regs.rip)) return false;
    regs.rsp += sizeof regs.rip;
    return true;
}

// A program without detours has begun with our vDSO, and can unwind it.
bool go_back_to_detour(user_regs_struct& regs, const ClockCall& call, uint64_t vdso, GuestMemory& memory) {
    constexpr size_t kMostCopyBytes = 32 << 10;
    Bytes copy(kMostCopyBytes);
    const uint64_t start = vdso + our_vdso_bytes();
    copy.resize(memory.read(GuestAddr(start), copy));
    const auto detour = find_detour(copy, our_vdso_bytes(), call.function);
    if (!detour) return false;
    regs.rip = start + *detour;
    return true;
}

}  // namespace

bool leave_clock_call(user_regs_struct& regs, uint64_t vdso, GuestMemory& memory) {
    const uint64_t offset = regs.rip - vdso;
    const auto* call = std::ranges::find_if(kClockCalls, [offset](const ClockCall& each) {
        return offset == each.offset || offset == each.offset + abi::kSyscallBytes;
    });
    if (!vdso || call == kClockCalls.end()) return false;
    const bool has_ended = offset != call->offset && !begins_again(-static_cast<int64_t>(regs.rax));
    auto outside = regs;
    outside.orig_rax = abi::kNoCall;
    if (call->has_frame && !pop_clock_frame(outside, memory)) return false;
    const bool has_left =
        has_ended ? return_to_caller(outside, memory) : go_back_to_detour(outside, *call, vdso, memory);
    if (has_left) regs = outside;
    return has_left;
}

}  // namespace omx
