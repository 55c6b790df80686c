// Knows a copy of a process's memory by a digest of each page, and finds the pages that differ from it. The copy is on
// the destination of a migration, in a family's base or in a checkpoint.
#pragma once
#include <span>

#include "loader/pages/page_index.h"
#include "loader/pages/page_source.h"
#include "protocol/wire/frames.h"

namespace omx {

DigestSeed new_digest_seed();
// A family keeps one seed, so that its base is hashed only once.
inline DigestSeed seed_of_digests(const ExpectFrame& expect) {
    return expect.family ? expect.family.seed : expect.seed;
}

class PageDigests {
public:
    // What the copy has where there is no digest. In the mapping of a file, no page is not a page of zeroes.
    enum class Gaps : uint8_t { hold_zeroes, hold_nothing };
    explicit PageDigests(const DigestSeed&, Gaps = Gaps::hold_zeroes);

    // 128 bits of XXH3 for each page, with a secret that follows from the seed.
    [[nodiscard]] std::vector<PageDigest> digests_of(View pages) const;
    // For consecutive pages that have been hashed with the same seed.
    void put(uint64_t address, std::span<const PageDigest>);
    void erase(AddressRange);
    [[nodiscard]] bool matches(uint64_t address, View page) const;
    // Returns the first pages of `rest` that differ from the copy, which counts as having them from now on. It removes
    // from `rest` all that it has compared. The result is empty only if no page differs.
    PageSource::Run take_changed(PageSource::Run& rest);
    [[nodiscard]] const PageIndex<PageDigest>& index() const { return index_; }

private:
    [[nodiscard]] PageDigest digest_of(View page) const;
    [[nodiscard]] bool has(uint64_t address, const PageDigest&) const;

    std::array<unsigned char, 192> secret_{};
    std::optional<PageDigest> of_gaps_;
    PageIndex<PageDigest> index_;
};

}  // namespace omx
