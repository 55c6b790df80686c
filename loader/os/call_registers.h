// A system call in the registers of a stopped x86-64 thread.
#pragma once
#include <sys/user.h>

#include <tuple>

#include "protocol/syscalls/table.h"

namespace omx::abi {
constexpr uint64_t kSyscallBytes = 2, kRedZoneBytes = 128;
constexpr uint16_t kSyscallCode = 0x050f;
// In orig_rax. The kernel neither makes nor restarts a call that has this number.
constexpr uint64_t kNoCall = ~uint64_t{0};
}  // namespace omx::abi

namespace omx {

inline bool is_64_bit(const user_regs_struct& regs) { return regs.cs == 0x33; }
// Whether the kernel makes a call again that ends with this errno (ERESTARTSYS and the like).
constexpr bool begins_again(int64_t code) { return code == 512 || code == 513 || code == 514 || code == 516; }

inline CallArgs call_arguments(const user_regs_struct& r) { return {r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9}; }
inline void set_call_arguments(user_regs_struct& r, const CallArgs& args) {
    std::tie(r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9) = std::tuple_cat(args);
}

// The thread will make this call next, by the system call instruction at `instruction`.
inline void point_at_call(user_regs_struct& regs, uint64_t instruction, uint64_t nr, const CallArgs& args) {
    regs.rip = instruction;
    regs.rax = nr;
    regs.orig_rax = abi::kNoCall;
    set_call_arguments(regs, args);
}

// A thread that is in a call, or right behind it, will make it again.
inline void rewind_call(user_regs_struct& regs) {
    point_at_call(regs, regs.rip - abi::kSyscallBytes, regs.orig_rax, call_arguments(regs));
}

// The thread's call returns this, whether or not the kernel has made it.
inline void end_call(user_regs_struct& regs, int64_t result) {
    regs.rax = static_cast<uint64_t>(result);
    regs.orig_rax = abi::kNoCall;
}

}  // namespace omx
