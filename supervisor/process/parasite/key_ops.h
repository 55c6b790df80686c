// What a deputy does about the protection keys of a process that leaves, or comes home (loader/image/protection_keys.h).
#pragma once
#include "loader/image/protection_keys.h"
#include "supervisor/process/parasite/slots.h"

namespace omx {

inline std::vector<SlotOp> key_ops(const std::vector<KeyCall>& calls, uint32_t flags = OMX_OP_MAY_FAIL) {
    std::vector<SlotOp> ops;
    for (auto [nr, a] : calls) ops.push_back(op(nr, {a[0], a[1], a[2], a[3]}, flags));
    return ops;
}

// Image::keys, from operations that were asking_for_keys.
inline uint16_t keys_told(const SlotOp* done) {
    std::vector<int64_t> results(asking_for_keys().size());
    for (auto& result : results) result = done++->result;
    return keys_told(results);
}

}  // namespace omx
