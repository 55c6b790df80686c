// Tells the source of a migration which pages of its family a stub or a deputy has, in `held` frames. It leaves no page
// out, because the source takes any other for zeroes.
#pragma once
#include <deque>

#include "loader/pages/page_digests.h"
#include "loader/pages/staging.h"
#include "protocol/transport/link.h"

namespace omx {

class PageOffer {
public:
    // `known` remembers the digests by their place in the staging area. Clones of one base may use the same.
    PageOffer(const ExpectFrame&, HomeTid, const Staging&, std::shared_ptr<PageDigests> known = {});
    // About a millisecond's work. True: there is more.
    bool send_some(Link&);

private:
    std::vector<PageDigest> digests_at(AddressRange place);

    HomePid pid_;
    DigestSeed seed_;
    UniqueFd memory_;
    std::shared_ptr<PageDigests> known_;
    std::deque<StagedRange> left_;
    Bytes buffer_;
};

}  // namespace omx
