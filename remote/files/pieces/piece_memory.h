// Slots for pieces, in memory that the kernel may take back at any moment (MADV_FREE). Like the page cache, it counts
// as available. The newest pieces are exempt, because a kernel that trims its caches takes such pages first.
#pragma once
#include <deque>

#include "protocol/pieces/piece.h"

namespace omx {

class PieceMemory {
public:
    static constexpr size_t kPageBytes = 4096;
    struct Slot {
        std::span<std::byte> data;
        // A page that the kernel has taken reads as zeroes. So this is where each page has a byte that is not zero,
        // or kPageBytes if it has none.
        std::array<uint16_t, pieces::kPieceBytes / kPageBytes> witnesses{};
    };

    explicit PieceMemory(uint64_t firm_bytes) : max_firm_(firm_bytes / pieces::kPieceBytes) {}
    ~PieceMemory();
    PieceMemory(const PieceMemory&) = delete;
    PieceMemory& operator=(const PieceMemory&) = delete;

    // Empty if there is no address space left.
    std::optional<Slot> write(View piece);
    // False if the kernel has taken a part of it.
    static bool read(const Slot&, Bytes& piece);
    void release(const Slot& slot) { free_.push_back(slot.data.data()); }

private:
    bool grow();

    std::vector<std::byte*> chunks_, free_;
    size_t max_firm_;
    std::deque<std::byte*> firm_;  // Written last, and not yet offered to the kernel.
};

}  // namespace omx
