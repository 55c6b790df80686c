#include "loader/pages/page_digests.h"
#include "loader/image/image_check.h"
#include <sys/random.h>
#include <utility>
#define XXH_INLINE_ALL
#include <xxhash.h>

namespace omx {

DigestSeed new_digest_seed() {
    DigestSeed seed;
    OMX_CHECK(getrandom(seed.data(), seed.size(), GRND_INSECURE) == std::ssize(seed), "asking for chance");
    return seed;
}

PageDigests::PageDigests(const DigestSeed& seed) {
    XXH3_generateSecret(secret_.data(), secret_.size(), seed.data(), seed.size());
    of_zeroes_ = digest_of(View(Bytes(kPage)));
}

PageDigest PageDigests::digest_of(View page) const {
    auto [low, high] = XXH3_128bits_withSecret(page.data(), page.size(), secret_.data(), secret_.size());
    return {low, high};
}

PageDigest& PageDigests::there(uint64_t address) {
    auto [pages, is_first] = known_.try_emplace(address / kPage / kTogether);
    if (is_first) pages->second.fill(of_zeroes_);
    return pages->second[address / kPage % kTogether];
}

bool PageDigests::is_news(uint64_t address, View page) {
    auto now = digest_of(page);
    return std::exchange(there(address), now) != now;
}

}  // namespace omx
