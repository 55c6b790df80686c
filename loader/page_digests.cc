#include "loader/page_digests.h"
#include "loader/image_check.h"
#include <sys/random.h>
#include <utility>
#define XXH_INLINE_ALL
#define XXH_NO_INLINE_HINTS 1      // which g++ can't follow at -Og, and doesn't need at -O2
#include <xxhash.h>

namespace omx {

PageDigests::PageDigests() {
    OMX_CHECK(getrandom(secret_.data(), secret_.size(), GRND_INSECURE) == std::ssize(secret_), "asking for chance");
    of_zeroes_ = digest_of(View(Bytes(kPage)));
}

PageDigests::Digest PageDigests::digest_of(View page) const {
    auto [low, high] = XXH3_128bits_withSecret(page.data(), page.size(), secret_.data(), secret_.size());
    return {low, high};
}

bool PageDigests::is_news(uint64_t address, View page) {
    auto [pages, is_first] = known_.try_emplace(address / kPage / kTogether);
    if (is_first) pages->second.fill(of_zeroes_);
    auto now = digest_of(page);
    return std::exchange(pages->second[address / kPage % kTogether], now) != now;
}

}  // namespace omx
