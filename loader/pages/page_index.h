// A sparse map from the pages of an address space to small values, such as digests or places in a file.
#pragma once
#include <array>
#include <bit>
#include <map>
#include <optional>

#include "loader/os/address_ranges.h"
#include "protocol/wire/codec.h"

namespace omx {

template <class Value>
class PageIndex {
public:
    // Null if the page has no entry.
    [[nodiscard]] const Value* find(uint64_t address) const {
        auto chunk = chunks_.find(address / kChunkBytes);
        if (chunk == chunks_.end() || !(chunk->second.present & bit_of(address))) return nullptr;
        return &chunk->second.values.at(address % kChunkBytes / kPageSize);
    }
    // Adds an empty value if the page has none.
    Value& operator[](uint64_t address) {
        auto& chunk = chunks_[address / kChunkBytes];
        if (!(chunk.present & bit_of(address))) size_++;
        chunk.present |= bit_of(address);
        return chunk.values.at(address % kChunkBytes / kPageSize);
    }
    // The first page with an entry at this address or above.
    [[nodiscard]] std::optional<uint64_t> first_from(uint64_t address) const {
        for (auto chunk = chunks_.lower_bound(address / kChunkBytes); chunk != chunks_.end(); ++chunk) {
            uint64_t base = chunk->first * kChunkBytes;
            uint64_t left = chunk->second.present & ~(bit_of(std::max(address, base)) - 1);
            if (left) return base + static_cast<uint64_t>(std::countr_zero(left)) * kPageSize;
        }
        return std::nullopt;
    }
    // Calls visit(address, value) in ascending order.
    void for_each(const auto& visit) const {
        for (const auto& [number, chunk] : chunks_)
            for (uint64_t i = 0; i < kChunkPages; i++)
                if (chunk.present >> i & 1) visit(number * kChunkBytes + i * kPageSize, chunk.values.at(i));
    }
    void erase(AddressRange range, const auto& on_erased) {
        for (auto at = first_from(range.start); at && *at < range.end; at = first_from(*at)) {
            auto& chunk = chunks_.at(*at / kChunkBytes);
            on_erased(std::exchange(chunk.values.at(*at % kChunkBytes / kPageSize), {}));
            chunk.present &= ~bit_of(*at);
            size_--;
            if (!chunk.present) chunks_.erase(*at / kChunkBytes);
        }
    }
    [[nodiscard]] Ranges ranges() const {
        Ranges all;
        for_each([&](uint64_t address, const Value&) { append(all, {address, address + kPageSize}); });
        return all;
    }
    [[nodiscard]] uint64_t size() const { return size_; }
    OMX_FIELDS(chunks_, size_)

private:
    static constexpr uint64_t kPageSize = 4096, kChunkPages = 64, kChunkBytes = kChunkPages * kPageSize;
    struct Chunk {
        uint64_t present = 0;  // A bit for each page.
        std::array<Value, kChunkPages> values{};
    };
    static uint64_t bit_of(uint64_t address) { return uint64_t{1} << (address % kChunkBytes / kPageSize); }

    std::map<uint64_t, Chunk> chunks_;
    uint64_t size_ = 0;
};

}  // namespace omx
