#include "loader/pages/checkpoint_digests.h"

#include <bit>

#include "loader/image/image_check.h"

namespace omx {

bool CheckpointDigests::put(uint64_t address, const PageDigest& digest, bool is_visit) {
    auto& chunk = chunks_[address / kPage / kChunkPages];
    auto index = address / kPage % kChunkPages;
    uint64_t bit = uint64_t{1} << index;
    bool is_new = !(chunk.present & bit);
    page_count_ += is_new;
    chunk.present |= bit;
    if (is_visit) chunk.visited |= bit;
    return std::exchange(chunk.digests.at(index), digest) != digest || is_new;
}

void CheckpointDigests::add(uint64_t address, std::span<const PageDigest> digests) {
    for (const auto& digest : digests) put(std::exchange(address, address + kPage), digest, false);
}

bool CheckpointDigests::visit(uint64_t address, View page) { return put(address, hash_.digest_of(page), true); }

void CheckpointDigests::keep(AddressRange unchanged) {
    uint64_t first = unchanged.start / kPage, end = unchanged.end / kPage;
    for (auto each = chunks_.lower_bound(first / kChunkPages); each != chunks_.end(); ++each) {
        uint64_t base = each->first * kChunkPages, mask = ~uint64_t{0};
        if (base >= end) break;
        if (end < base + kChunkPages) mask >>= base + kChunkPages - end;
        if (first > base) mask &= ~uint64_t{0} << (first - base);
        each->second.visited |= each->second.present & mask;
    }
}

Ranges CheckpointDigests::finish_pass() {
    Ranges gone;
    for (auto& [number, chunk] : chunks_) {
        for (auto missed = chunk.present & ~chunk.visited; missed; missed &= missed - 1, page_count_--) {
            auto address = (number * kChunkPages + static_cast<uint64_t>(std::countr_zero(missed))) * kPage;
            append(gone, {address, address + kPage});
        }
        chunk.present = std::exchange(chunk.visited, 0);
    }
    std::erase_if(chunks_, [](const auto& each) { return each.second.present == 0; });
    return gone;
}

std::vector<uint64_t> CheckpointDigests::sample(size_t count) const {
    std::vector<uint64_t> addresses;
    // An odd step does not keep hitting the same part of arrays whose rows are powers of two.
    uint64_t step = page_count_ / std::max<size_t>(count, 1) | 1, passed = 0;
    for (const auto& [number, chunk] : chunks_)
        for (auto left = chunk.present; left; left &= left - 1)
            if (passed++ % step == 0)
                addresses.push_back((number * kChunkPages + static_cast<uint64_t>(std::countr_zero(left))) * kPage);
    return addresses;
}

bool CheckpointDigests::has(uint64_t address, View page) const {
    auto chunk = chunks_.find(address / kPage / kChunkPages);
    auto index = address / kPage % kChunkPages;
    return chunk != chunks_.end() && (chunk->second.present >> index & 1) &&
           chunk->second.digests.at(index) == hash_.digest_of(page);
}

}  // namespace omx
