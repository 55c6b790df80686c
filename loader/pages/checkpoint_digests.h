// The pages that a process's last checkpoint holds, each with its digest. A pass over the process's memory shows which
// of them have changed or gone. Unlike PageDigests it tells an absent page from one of zeroes, which differ in the
// mapping of a file.
#pragma once
#include <map>
#include <span>

#include "loader/os/address_ranges.h"
#include "loader/pages/page_digests.h"

namespace omx {

class CheckpointDigests {
public:
    explicit CheckpointDigests(const DigestSeed& seed) : hash_(seed) {}

    // For pages that another machine has hashed with the same seed.
    void add(uint64_t address, std::span<const PageDigest>);
    // A step of a pass. True if the page is new or has changed.
    bool visit(uint64_t address, View page);
    // Counts as a visit of each page in the range that the checkpoint has.
    void keep(AddressRange unchanged);
    // Ends the pass, and returns the pages that it has not visited. They are forgotten.
    Ranges finish_pass();

    [[nodiscard]] uint64_t page_count() const { return page_count_; }
    // The addresses of about `count` pages, evenly spread.
    [[nodiscard]] std::vector<uint64_t> sample(size_t count) const;
    [[nodiscard]] bool has(uint64_t address, View page) const;

private:
    static constexpr uint64_t kChunkPages = 64;
    struct Chunk {
        uint64_t present = 0, visited = 0;  // A bit for each page.
        std::array<PageDigest, kChunkPages> digests{};
    };
    bool put(uint64_t address, const PageDigest&, bool is_visit);

    PageDigests hash_;
    std::map<uint64_t, Chunk> chunks_;
    uint64_t page_count_ = 0;
};

}  // namespace omx
