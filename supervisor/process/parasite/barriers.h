// For which kinds of membarrier(2) a process has registered. The kernel keeps that with its memory, and refuses the barrier to who hasn't:
// .NET and liburcu die of that. A deputy registers whenever its guest does, so it can be asked before each journey to a node.
#pragma once
#include <linux/membarrier.h>
#include <sys/syscall.h>

#include <array>
#include <vector>

#include "supervisor/process/parasite/slots.h"

namespace omx {

// The barriers themselves, which fail for who hasn't registered; and MEMBARRIER_CMD_GET_REGISTRATIONS (Linux 6.3) for the one that doesn't.
inline constexpr std::array<uint32_t, 4> kBarrierQuestions{
    MEMBARRIER_CMD_PRIVATE_EXPEDITED, MEMBARRIER_CMD_PRIVATE_EXPEDITED_SYNC_CORE, MEMBARRIER_CMD_PRIVATE_EXPEDITED_RSEQ, 1 << 9};

inline std::vector<SlotOp> asking_for_barriers() {
    std::vector<SlotOp> ops;
    for (auto command : kBarrierQuestions) ops.push_back(op(SYS_membarrier, {command}, OMX_OP_MAY_FAIL));
    return ops;
}

// Image::barriers, from a slot whose first operations were those. Who registers for a barrier says the bit above its own.
inline uint32_t barriers_told(const SlotOp* done) {
    uint32_t barriers = done[3].result > 0 ? done[3].result & MEMBARRIER_CMD_REGISTER_GLOBAL_EXPEDITED : 0;
    for (size_t i = 0; i < 3; i++)
        if (done[i].result == 0) barriers |= kBarrierQuestions[i] << 1;
    return barriers;
}

}  // namespace omx
