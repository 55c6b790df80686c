// A stub or a deputy holds the pages of a family in a staging area, where no program has memory. A restore moves them
// to their addresses with mremap, which keeps them shared and makes one mapping of each region
// (docs/internals/families.md).
#pragma once
#include <array>
#include <span>

#include "loader/image/image.h"
#include "loader/os/address_gaps.h"
#include "loader/os/address_ranges.h"

namespace omx {

// Even with vm.mmap_rnd_bits = 32, the kernel puts programs below it and their mappings far above it.
constexpr AddressRange kStagingArea{0x660000000000, 0x66f000000000};

struct MemoryCall {
    uint64_t number = 0;
    std::array<uint64_t, 6> args{};
};

// A range of the program's addresses. Its pages are in one readable and writable mapping, from `at` on.
struct StagedRange {
    uint64_t start = 0, end = 0, at = 0;
    bool no_reserve = false;

    [[nodiscard]] AddressRange place() const { return {at, at + (end - start)}; }
    [[nodiscard]] bool covers(AddressRange range) const { return start <= range.start && range.end <= end; }
    [[nodiscard]] StagedRange part(AddressRange range) const {
        return {range.start, range.end, at + (range.start - start), no_reserve};
    }
};
// The ranges ascend, and do not overlap.
using Staging = std::vector<StagedRange>;

Ranges ranges_of(const Staging&);
// The first one that overlaps the range, or null.
const StagedRange* find_staged(const Staging&, AddressRange);
// Finds room in the staging area, and takes it. Huge pages keep their alignment there.
std::optional<StagedRange> stage(AddressRange, bool no_reserve, AddressGaps& taken);
MemoryCall map_room(AddressRange, bool no_reserve);

struct Unstaging {
    std::vector<MemoryCall> calls;  // They leave nothing in the staging area.
    Ranges regions;                 // Those that are mapped afterwards, one by one.
};
// Moves each region that has `valid` staged pages to its place, with zeroes in all its other pages. Fails if a
// region's valid pages are not all in the staged range in which it begins.
Result<Unstaging> unstage(const Staging&, std::span<const Region>, const Ranges& valid);

}  // namespace omx
