// How a guest has used one descriptor, and so what is worth asking home for.
#pragma once
#include <algorithm>

#include "protocol/delegation/messages.h"

namespace omx {

// Says yes at growing intervals, so that a descriptor which cannot be delegated costs home almost nothing.
class Backoff {
public:
    explicit Backoff(unsigned first) : interval_(first) {}

    bool is_due(unsigned weight = 1) {
        constexpr unsigned kMaxInterval = 256;
        count_ += weight;
        if (count_ < interval_) return false;
        interval_ = std::min(2 * interval_, kMaxInterval);
        count_ = 0;
        return true;
    }

private:
    unsigned interval_, count_ = 0;
};

struct DescriptorHistory {
    static constexpr unsigned kCallsBeforeScan = 12, kCallsBeforeCredit = 7;
    static constexpr uint32_t kFirstAheadBytes = 32 << 10;

    delegation::Id delegation = 0;
    bool may_be_exported = true;  // By this node.
    bool had_long_read = false;
    uint64_t forwarded = 0;
    Backoff asks{1}, scans{kCallsBeforeScan};
    uint32_t ahead_bytes = kFirstAheadBytes;
    uint64_t served_bytes = 0;  // Under the last delegation.
    uint64_t next_offset = 0;   // Behind the last pread.

    // The window doubles while the guest uses what it is sent, and halves otherwise.
    uint32_t next_ahead_bytes() {
        constexpr uint32_t kMinBytes = 8 << 10;
        if (forwarded > 1) ahead_bytes = 2 * served_bytes >= ahead_bytes ? ahead_bytes * 2 : ahead_bytes / 2;
        served_bytes = 0;
        return ahead_bytes = std::clamp(ahead_bytes, kMinBytes, delegation::kMaxPieceBytes);
    }
};

}  // namespace omx
