// The mappings in the staging area of a stub. The kernel never extends a forked mapping downwards, and a parent's
// mappings grow between its forks. So each one has spare addresses on both sides of its room.
#pragma once
#include "loader/pages/staging.h"
#include "protocol/wire/frames.h"

namespace omx {

class StubLayout {
public:
    // Returns the calls after which the stub has these rooms staged, with the pages that it has at their addresses and
    // with no others. No mapping gets more than `largest_bytes` through its spare addresses. A room that does not fit
    // into the staging area is left out.
    std::vector<MemoryCall> arrange(std::span<const Room>, uint64_t largest_bytes);
    [[nodiscard]] const Staging& rooms() const { return rooms_; }
    // Where they are in the staging area.
    [[nodiscard]] Ranges places() const;

private:
    [[nodiscard]] const StagedRange* mapping_for(const Room&) const;

    std::vector<StagedRange> mappings_;  // Ordered by their place.
    Staging rooms_;
};

}  // namespace omx
