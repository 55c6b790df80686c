#include "supervisor/process/parasite/deputy_area.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "supervisor/process/parasite/slots.h"

namespace omx {

namespace {
constexpr int64_t kNotRun = 1;
}

std::vector<SlotOp> DeputyArea::growth_to(uint64_t bytes) {
    if (bytes <= mapped_) return {};
    // A blocked call reports nothing. Steps beside it grow by half, so that a mailbox has room for all of them.
    if (steps_.empty())
        steps_.push_back(bytes);
    else if (bytes > steps_.back())
        steps_.push_back(std::max(bytes, steps_.back() / OMX_PAGE * 3 / 2 * OMX_PAGE));
    std::vector<SlotOp> ops;
    uint64_t size = mapped_;
    for (auto step = steps_.begin(); size < bytes; size = *step++) {
        // From the last page alone, because a guard page may have split the mapping.
        const uint64_t last_page = size - OMX_PAGE;
        ops.push_back(op(SYS_mremap, {base_ + last_page, OMX_PAGE, *step - last_page}, OMX_OP_MAY_FAIL));
    }
    ops.push_back(op(SYS_madvise, {base_ + size - OMX_PAGE, OMX_PAGE, MADV_NORMAL}, OMX_OP_STOP_ON_ERROR));
    ops.back().result = kNotRun;
    return ops;
}

void DeputyArea::note_results(std::span<const SlotOp> ops) {
    for (auto each = ops.begin(); each != ops.end() && !steps_.empty(); ++each) {
        if (each->nr != SYS_madvise || each->args[2] != MADV_NORMAL || each->result == kNotRun) continue;
        const uint64_t size = each->args[0] + OMX_PAGE - base_;
        if (size <= mapped_ || size > steps_.back()) continue;
        if (each->result == 0) mapped_ = size;
        // A step that the deputy's limits forbid must not stand in the way of smaller ones.
        std::erase_if(steps_, [&](uint64_t step) { return each->result == 0 ? step <= size : step >= size; });
    }
}

}  // namespace omx
