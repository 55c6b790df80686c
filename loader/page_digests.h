// What the other side has of a process's memory, page by page, where no kernel tells which pages have been written since they were sent.
#pragma once
#include "protocol/bytes.h"
#include <array>
#include <unordered_map>

namespace omx {

// Sixteen bytes for each page: XXH3's 128 bits, with a secret of chance.
class PageDigests {
public:
    PageDigests();
    // Whether that side has something else than `page` at `address`: at first it has zeroes everywhere. It has this from now on.
    bool is_news(uint64_t address, View page);

private:
    struct Digest {
        uint64_t low = 0, high = 0;
        bool operator==(const Digest&) const = default;
    };
    Digest digest_of(View page) const;

    static constexpr size_t kTogether = 64;
    std::array<unsigned char, 192> secret_;
    Digest of_zeroes_;
    std::unordered_map<uint64_t, std::array<Digest, kTogether>> known_;
};

}  // namespace omx
