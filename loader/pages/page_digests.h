// What the other side has of a process's memory, page by page, where no kernel can tell whether that is still right: it doesn't track
// writes, or those pages are of an earlier journey (kept_pages.h).
#pragma once
#include "protocol/wire/frames.h"
#include <array>
#include <unordered_map>

namespace omx {

// Of chance, for one journey.
DigestSeed new_digest_seed();

// Sixteen bytes for each page: XXH3's 128 bits, with a secret that follows from the seed.
class PageDigests {
public:
    explicit PageDigests(const DigestSeed&);
    PageDigest digest_of(View page) const;
    // What that side has at `address`: at first zeroes everywhere.
    PageDigest& there(uint64_t address);
    // Whether that is something else than `page`. It has this from now on.
    bool is_news(uint64_t address, View page);

private:
    static constexpr size_t kTogether = 64;
    std::array<unsigned char, 192> secret_;
    PageDigest of_zeroes_;
    std::unordered_map<uint64_t, std::array<PageDigest, kTogether>> known_;
};

}  // namespace omx
