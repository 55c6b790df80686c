#include "loader/pages/write_tracker.h"

#include <linux/userfaultfd.h>
#include <sys/ioctl.h>

#include "loader/image/image_check.h"

namespace omx {

std::optional<WriteTracker> WriteTracker::of(HomeTid tid, UniqueFd userfault) {
    constexpr uint64_t kWriteProtectAsync = 1 << 15;  // Debian 12's headers lack it.
    uffdio_api api{.api = UFFD_API, .features = kWriteProtectAsync, .ioctls = 0};
    if (ioctl(userfault.get(), UFFDIO_API, &api) < 0) return std::nullopt;
    return WriteTracker(tid, std::move(userfault));
}

bool WriteTracker::track(AddressRange range) {
    uffdio_register request{
        .range = {.start = range.start, .len = range.end - range.start}, .mode = UFFDIO_REGISTER_MODE_WP, .ioctls = 0};
    return ioctl(userfault_.get(), UFFDIO_REGISTER, &request) == 0;
}

void WriteTracker::untrack(AddressRange range) {
    uffdio_range request{.start = range.start, .len = range.end - range.start};
    ioctl(userfault_.get(), UFFDIO_UNREGISTER, &request);
}

bool WriteTracker::is_tracked(uint64_t address) const {
    return pages_.scan({{address, address + kPage}}, {.flags = PageScan::kFailUnlessTracked}).has_value();
}

Result<Ranges> WriteTracker::dirty(const Ranges& within) const {
    return pages_.scan(within, {.all_of = PageScan::kWritten});
}

Result<Ranges> WriteTracker::clean(const Ranges& within) const {
    return pages_.scan(within, {.all_of = PageScan::kTracked, .none_of = PageScan::kWritten});
}

Result<Ranges> WriteTracker::protect_all(const Ranges& within) {
    return pages_.scan(within, {.flags = PageScan::kProtect});
}

Result<Ranges> WriteTracker::protect_dirty(const Ranges& within) {
    return pages_.scan(within, {.flags = PageScan::kProtect, .all_of = PageScan::kWritten});
}

}  // namespace omx
