// Which pages of an address range are of which kinds, empty page tables skipped: PAGEMAP_SCAN, an ioctl of /proc/PID/pagemap
// (linux/fs.h of Linux 6.7; older kernels say ENOTTY).
#pragma once
#include "loader/os/address_gaps.h"
#include <cstddef>
#include <cstdint>
#include <span>
#include <sys/ioctl.h>
#include <vector>

namespace omx {

struct ScannedRegion { uint64_t start, end, kinds; };

struct PageScan {
    static constexpr uint64_t kWritten = 2, kOfFile = 4, kPresent = 8, kSwapped = 16, kZeroPage = 32, kGuard = 256;
    static constexpr uint64_t kProtect = 1;         // a flag: those found count as unwritten from this moment on
    static constexpr size_t kRegions = 512;         // at a time

    uint64_t size = sizeof(PageScan), flags = 0, start = 0, end = 0, walked_to = 0, regions = 0, region_count = kRegions;
    uint64_t most_pages = 0, kinds_inverted = 0, all_of = 0, any_of = 0, told = 0;

    // How many regions it has found, up to walked_to; -1: errno says why.
    int next(int pagemap, ScannedRegion (&found)[kRegions]) {
        regions = reinterpret_cast<uint64_t>(found);
        return ioctl(pagemap, _IOWR('f', 16, PageScan), this);
    }
    // Adds all that it finds up to `end`. False: errno says why.
    bool all(int pagemap, std::vector<AddressRange>& found) {
        ScannedRegion some[kRegions];
        for (; start < end; start = walked_to) {
            int count = next(pagemap, some);
            if (count < 0) return false;
            for (auto& r : std::span(some).first(static_cast<size_t>(count))) {
                if (!found.empty() && found.back().end == r.start) found.back().end = r.end;
                else found.push_back({r.start, r.end});
            }
        }
        return true;
    }
};

}  // namespace omx
