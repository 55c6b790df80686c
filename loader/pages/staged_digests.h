// Goes through the staged pages of a stub or a deputy, and gives their digests for the source of a migration. It leaves
// no page out, because the source takes any other for zeroes.
#pragma once
#include <deque>
#include <memory>

#include "loader/pages/page_digests.h"
#include "loader/pages/staging.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class StagedDigests {
public:
    // `known` remembers the digests by their place in the staging area. Clones of one base may use the same.
    StagedDigests(HomeTid, const Staging&, std::shared_ptr<PageDigests> known);
    // Sets the frame's address and digests. Returns false after the last pages.
    bool next(HeldFrame&);

private:
    UniqueFd memory_;
    std::deque<StagedRange> left_;
    std::shared_ptr<PageDigests> known_;
    PageDigest unknown_;
    Bytes buffer_;
};

}  // namespace omx
