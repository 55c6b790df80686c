#include "loader/vdso/rest_call.h"

#include "loader/blobs.h"
#include "loader/os/vdso_symbols.h"
#include "loader/vdso/wait_frame.h"
#include "protocol/base/kernel_abi.h"

namespace omx {

uint64_t rest_call_offset() {
    static const uint64_t kOffset = vdso_symbol(our_vdso(), "__omx_rest").value_or(0);
    return kOffset;
}

bool end_rest_call(user_regs_struct& regs, uint64_t vdso, GuestMemory& memory) {
    constexpr uint64_t kSyscallBytes = 2, kNoTail = 0;
    if (!vdso || regs.rip != vdso + rest_call_offset() + kSyscallBytes) return false;
    auto result = static_cast<int64_t>(regs.rax);
    if (result > 0)
        memory.write(GuestAddr(regs.rsp + OMX_REST_MINUS_TAIL_START), std::as_bytes(std::span(&kNoTail, 1)));
    // ERESTARTNOINTR stays: the deputy may have made that call already, and the thread repeats it to get the count.
    if (result != -abi::kErestartSys) return false;
    regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    return true;
}

}  // namespace omx
