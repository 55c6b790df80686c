#include "loader/pages/page_digests.h"

#include <sys/random.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "loader/image/image_check.h"

namespace omx {

DigestSeed new_digest_seed() {
    DigestSeed seed;
    OMX_CHECK(getrandom(seed.data(), seed.size(), GRND_INSECURE) == std::ssize(seed), "getting random bytes");
    return seed;
}

PageDigests::PageDigests(const DigestSeed& seed, Gaps gaps) {
    XXH3_generateSecret(secret_.data(), secret_.size(), seed.data(), seed.size());
    if (gaps == Gaps::hold_zeroes) of_gaps_ = digest_of(Bytes(kPage));
}

PageDigest PageDigests::digest_of(View page) const {
    auto [low, high] = XXH3_128bits_withSecret(page.data(), page.size(), secret_.data(), secret_.size());
    return {low, high};
}

std::vector<PageDigest> PageDigests::digests_of(View pages) const {
    std::vector<PageDigest> digests(pages.size() / kPage);
    for (size_t i = 0; i < digests.size(); i++) digests[i] = digest_of(pages.subspan(i * kPage, kPage));
    return digests;
}

void PageDigests::put(uint64_t address, std::span<const PageDigest> digests) {
    for (size_t i = 0; i < digests.size(); i++) index_[address + i * kPage] = digests[i];
}

void PageDigests::erase(AddressRange range) {
    index_.erase(range, [](const PageDigest&) {});
}

bool PageDigests::has(uint64_t address, const PageDigest& digest) const {
    const auto* known = index_.find(address);
    return known ? *known == digest : of_gaps_ == digest;
}

bool PageDigests::matches(uint64_t address, View page) const { return has(address, digest_of(page)); }

PageSource::Run PageDigests::take_changed(PageSource::Run& rest) {
    PageSource::Run changed;
    while (!rest.bytes.empty()) {
        PageSource::Run page{rest.address, rest.bytes.first(kPage)};
        rest = {page.address + kPage, rest.bytes.subspan(kPage)};
        auto digest = digest_of(page.bytes);
        if (has(page.address, digest)) {
            if (!changed.bytes.empty()) break;
            continue;
        }
        index_[page.address] = digest;
        if (changed.bytes.empty()) changed = {page.address, page.bytes.first(0)};
        changed.bytes = {changed.bytes.data(), changed.bytes.size() + kPage};
    }
    return changed;
}

}  // namespace omx
