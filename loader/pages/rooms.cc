#include "loader/pages/rooms.h"

#include <algorithm>

#include "loader/os/task_status.h"
#include "loader/procfs/maps.h"
#include "loader/procfs/page_map.h"

namespace omx {
namespace {

constexpr uint64_t kLeastRoomBytes = 1 << 20;

bool may_have_room(const MapsEntry& mapping) {
    constexpr uint32_t kObstacles =
        trait::locked | trait::locked_on_fault | trait::grows_down | trait::sealed | trait::guard | trait::watched;
    const auto& path = mapping.path;
    bool is_anonymous =
        !mapping.shared && !mapping.inode && (path.empty() || path == "[heap]" || path.starts_with("[anon:"));
    return is_anonymous && mapping.prot && !(mapping.traits & kObstacles) &&
           mapping.end - mapping.start >= kLeastRoomBytes;
}

}  // namespace

std::vector<Room> choose_rooms(HomePid pid, size_t most) {
    constexpr uint64_t kLeastBytesInAll = 8 << 20;
    if (TaskStatus(pid).number("RssAnon").value_or(0) << 10 < kLeastBytesInAll) return {};
    auto process = ProcDir::open(pid);
    auto maps = process ? read_smaps(*process) : std::unexpected(process.error());
    if (!maps) return {};
    PageMap pages(HomeTid(pid.value));
    std::vector<Room> rooms;
    uint64_t all = 0;
    for (const auto& mapping : *maps) {
        // The process may join mappings while they are listed, so entries can overlap.
        bool is_repeated = !rooms.empty() && mapping.start < rooms.back().range.end;
        if (!may_have_room(mapping) || is_repeated || rooms.size() == most) continue;
        auto bytes = bytes_of(pages.existing({{mapping.start, mapping.end}}).value_or(Ranges()));
        if (bytes < kLeastRoomBytes) continue;
        all += bytes;
        rooms.push_back({{mapping.start, mapping.end}, (mapping.traits & trait::no_reserve) != 0});
    }
    return all < kLeastBytesInAll ? std::vector<Room>() : rooms;
}

std::vector<Room> rooms_in(std::span<const Region> regions) {
    std::vector<Room> rooms;
    for (const auto& region : regions)
        if (region.kind == RegionKind::anonymous && region.end - region.start >= kLeastRoomBytes)
            rooms.push_back({{region.start, region.end}, false});
    return rooms;
}

Ranges ranges_of(std::span<const Room> rooms) {
    Ranges ranges;
    for (const auto& room : rooms) ranges.push_back(room.range);
    return ranges;
}

bool lie_in(std::span<const Room> rooms, std::span<const AddressRange> pieces) {
    return std::ranges::all_of(pieces, [&](const AddressRange& piece) {
        auto at = piece.start;
        for (const auto& [range, no_reserve] : rooms)
            if (range.start <= at && at < piece.end) at = std::max(at, range.end);
        return at >= piece.end;
    });
}

}  // namespace omx
