#include "loader/pages/staging.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

namespace omx {

Ranges ranges_of(const Staging& staging) {
    Ranges ranges;
    for (const auto& staged : staging) ranges.push_back({staged.start, staged.end});
    return ranges;
}

const StagedRange* find_staged(const Staging& staging, AddressRange range) {
    auto found = std::ranges::upper_bound(staging, range.start, {}, &StagedRange::end);
    return found != staging.end() && found->start < range.end ? &*found : nullptr;
}

// The gap on either side keeps the kernel from merging mappings.
std::optional<StagedRange> stage(AddressRange range, bool no_reserve, AddressGaps& taken) {
    constexpr uint64_t kHugePage = 2 << 20;
    if (range.end - range.start > kStagingArea.end - kStagingArea.start) return std::nullopt;
    uint64_t bytes = range.end - range.start + 3 * kHugePage;
    auto free = taken.lowest(kStagingArea.start, kStagingArea.end, bytes);
    if (!free) return std::nullopt;
    taken.take(*free, *free + bytes);
    return StagedRange{range.start, range.end, *free + kHugePage + (range.start - *free) % kHugePage, no_reserve};
}

MemoryCall map_room(AddressRange range, bool no_reserve) {
    uint64_t flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE | (no_reserve ? MAP_NORESERVE : 0);
    return {SYS_mmap, {range.start, range.end - range.start, PROT_READ | PROT_WRITE, flags, ~uint64_t{0}, 0}};
}

Result<Unstaging> unstage(const Staging& staging, std::span<const Region> regions, const Ranges& valid) {
    Unstaging plan;
    Ranges used;
    for (const auto& region : regions) {
        AddressRange whole{region.start, region.end};
        const auto* staged = find_staged(staging, whole);
        auto pieces = staged ? without(valid, {}, whole) : Ranges();
        if (!staged || pieces.empty()) continue;
        if (region.kind != RegionKind::anonymous || !staged->covers({region.start, pieces.back().end}))
            return fail(fmt::format("the memory that has come for {:x} does not fit its mapping", region.start));
        auto moved = staged->part({region.start, std::min(region.end, staged->end)});
        plan.calls.push_back({SYS_mremap,
                              {moved.at, moved.end - moved.start, region.end - region.start,
                               MREMAP_MAYMOVE | MREMAP_FIXED, region.start}});
        for (auto [start, end] : without({{moved.start, moved.end}}, pieces))
            plan.calls.push_back({SYS_madvise, {start, end - start, MADV_DONTNEED}});
        plan.regions.push_back(whole);
        used.push_back(moved.place());
    }
    // The rest goes first, because it would count against the process's limits when a region grows.
    std::vector<MemoryCall> unmapping;
    for (auto [start, end] : without({kStagingArea}, united({}, std::move(used))))
        unmapping.push_back({SYS_munmap, {start, end - start}});
    plan.calls.insert(plan.calls.begin(), unmapping.begin(), unmapping.end());
    return plan;
}

}  // namespace omx
