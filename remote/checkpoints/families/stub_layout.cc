#include "remote/checkpoints/families/stub_layout.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/image_check.h"

namespace omx {
namespace {

AddressRange with_spare_addresses(AddressRange range, uint64_t largest_bytes) {
    constexpr uint64_t kLeastSpareBytes = 16 << 20;
    uint64_t bytes = range.end - range.start, allowed = (largest_bytes - std::min(largest_bytes, bytes)) / 2;
    uint64_t spare = std::min(kLeastSpareBytes + bytes / 2, allowed) / kPage * kPage;
    return {range.start - std::min(range.start, spare), range.end + std::min(spare, ~range.end / kPage * kPage)};
}

}  // namespace

Ranges StubLayout::places() const {
    Ranges all;
    for (const auto& room : rooms_) all.push_back(room.place());
    return united({}, std::move(all));
}

// The one that has most of the room's pages.
const StagedRange* StubLayout::mapping_for(const Room& room) const {
    const StagedRange* best = nullptr;
    uint64_t most = 0;
    auto former = std::ranges::upper_bound(rooms_, room.range.start, {}, &StagedRange::end);
    for (; former != rooms_.end() && former->start < room.range.end; ++former) {
        const auto& mapping = *std::prev(std::ranges::upper_bound(mappings_, former->at, {}, &StagedRange::at));
        uint64_t common = std::min(former->end, room.range.end) - std::max(former->start, room.range.start);
        if (common > most && mapping.covers(room.range) && mapping.no_reserve == room.no_reserve)
            best = &mapping, most = common;
    }
    return best;
}

std::vector<MemoryCall> StubLayout::arrange(std::span<const Room> wanted, uint64_t largest_bytes) {
    std::vector<MemoryCall> calls;
    AddressGaps taken;
    for (const auto& mapping : mappings_) taken.take(mapping.at, mapping.place().end);
    std::map<uint64_t, StagedRange> used;
    Staging staged;
    for (const auto& room : wanted) {
        const auto* old = mapping_for(room);
        auto mapping = old ? *old : stage(with_spare_addresses(room.range, largest_bytes), room.no_reserve, taken);
        if (!mapping) continue;
        if (!old) calls.push_back(map_room(mapping->place(), room.no_reserve));
        used[mapping->at] = *mapping;
        staged.push_back(mapping->part(room.range));
    }
    auto former_places = places();
    rooms_ = std::move(staged);
    for (auto [start, end] : without(former_places, places()))
        calls.push_back({SYS_madvise, {start, end - start, MADV_DONTNEED}});
    for (const auto& mapping : std::exchange(mappings_, {}))
        if (!used.contains(mapping.at)) calls.push_back({SYS_munmap, {mapping.at, mapping.end - mapping.start}});
    for (const auto& [place, mapping] : used) mappings_.push_back(mapping);
    return calls;
}

}  // namespace omx
