#include "loader/pages/write_tracker.h"

#include <fcntl.h>
#include <linux/userfaultfd.h>

#include "loader/image/image_check.h"
#include "loader/os/page_scan.h"

namespace omx {
namespace {

constexpr uint64_t kInTrackedMapping = 1, kExists = PageScan::kPresent | PageScan::kSwapped;

UniqueFd open_pagemap(HomeTid tid) {
    return UniqueFd(open(fmt::format("/proc/{}/pagemap", tid.value).c_str(), O_RDONLY | O_CLOEXEC));
}

// The kernel skips a mapping that is not tracked, which includes one that mremap has moved.
Ranges unwritten_pages(int pagemap, const Ranges& within) {
    Ranges found;
    for (auto [start, end] : within) {
        PageScan scan{.start = start,
                      .end = end,
                      .kinds_inverted = PageScan::kWritten,
                      .all_of = kInTrackedMapping | PageScan::kWritten,
                      .any_of = kExists};
        if (!scan.all(pagemap, found)) return {};
    }
    return found;
}

// The fresh mappings, joined with fresh neighbours. Guard pages cut a mapping into regions, and tracking only some of
// those would split it.
Ranges untracked_mappings(int pagemap, std::span<const Region> regions, Ranges& tracked) {
    constexpr uint64_t kFailsUnlessTracked = 2;
    Ranges fresh;
    for (const auto& region : regions) {
        if (region.kind != RegionKind::anonymous || (region.traits & trait::grows_down)) continue;
        Ranges ignored;
        PageScan probe{.flags = kFailsUnlessTracked, .start = region.start, .end = region.start + kPage};
        append(probe.all(pagemap, ignored) ? tracked : fresh, {region.start, region.end});
    }
    return fresh;
}

}  // namespace

bool enable_write_tracking(int userfault) {
    constexpr uint64_t kWriteProtectAsync = 1 << 15;  // Debian 12's headers lack it.
    uffdio_api api{.api = UFFD_API, .features = kWriteProtectAsync, .ioctls = 0};
    return ioctl(userfault, UFFDIO_API, &api) == 0;
}

bool track_writes(int userfault, AddressRange range) {
    uffdio_register request{
        .range = {.start = range.start, .len = range.end - range.start}, .mode = UFFDIO_REGISTER_MODE_WP, .ioctls = 0};
    return ioctl(userfault, UFFDIO_REGISTER, &request) == 0;
}

std::optional<WriteTracker> WriteTracker::of(UniqueFd userfault) {
    if (!enable_write_tracking(userfault.get())) return std::nullopt;
    return WriteTracker(std::move(userfault));
}

Ranges WriteTracker::take_unchanged(HomeTid tid, std::span<const Region> regions) {
    // New memory does not merge with tracked memory, so a growing heap gains a mapping whenever more of it is tracked.
    constexpr uint64_t kLeastBytes = 512 << 10, kMostRegions = 8192;
    auto pagemap = open_pagemap(tid);
    tracked_.clear();
    auto fresh = untracked_mappings(pagemap.get(), regions, tracked_);
    auto unchanged = unwritten_pages(pagemap.get(), tracked_);
    std::erase_if(fresh, [&](AddressRange range) {
        return range.end - range.start < kLeastBytes || regions.size() > kMostRegions ||
               !track_writes(userfault_.get(), range);
    });
    tracked_ = united(tracked_, std::move(fresh));
    // Missing pages stay unprotected, because marking them would allocate page tables.
    for (auto [start, end] : without(tracked_, unchanged)) {
        Ranges ignored;
        PageScan{.flags = PageScan::kProtect, .start = start, .end = end, .any_of = kExists}.all(pagemap.get(),
                                                                                                 ignored);
    }
    return unchanged;
}

uint64_t WriteTracker::unchanged_bytes(HomeTid tid) const {
    return bytes_of(unwritten_pages(open_pagemap(tid).get(), tracked_));
}

}  // namespace omx
