// A mapping in a deputy that grows on demand: its mailboxes, or its room for big buffers. The threads of a deputy run
// their operations in any order, so each caller repeats every step that is not yet known to be done. A step that has
// been done before fails without harm.
#pragma once
#include <span>
#include <vector>

#include "protocol/wire/codec.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {

class DeputyArea {
public:
    DeputyArea(uint64_t base, uint64_t mapped_bytes) : base_(base), mapped_(mapped_bytes) {}

    // Operations after which at least `bytes` are mapped. If that fails, they skip the operations that follow.
    std::vector<SlotOp> growth_to(uint64_t bytes);
    // A deputy has finished these operations, which may include some of the above.
    void note_results(std::span<const SlotOp>);
    OMX_FIELDS(mapped_, steps_)

private:
    uint64_t base_;
    uint64_t mapped_;
    std::vector<uint64_t> steps_;  // Ascending sizes beyond mapped_.
};

}  // namespace omx
