// Has the kernel note which anonymous pages a process writes between two checkpoints (userfaultfd's WP_ASYNC and
// PAGEMAP_SCAN, Linux 6.7). It names only pages that are certainly unchanged, so any failure merely costs hashing.
#pragma once
#include <optional>
#include <span>

#include "loader/image/image.h"
#include "loader/os/address_ranges.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// For a new userfaultfd. False if the kernel lacks that feature.
bool enable_write_tracking(int userfault);
bool track_writes(int userfault, AddressRange);

class WriteTracker {
public:
    // The process itself must have made the userfaultfd. No other one can watch the same mappings while this lives.
    static std::optional<WriteTracker> of(UniqueFd userfault);

    // For a stopped process: the pages that are as they were at the previous call. Tracking then begins again.
    Ranges take_unchanged(HomeTid, std::span<const Region>);
    // An estimate of their size, while the process runs.
    [[nodiscard]] uint64_t unchanged_bytes(HomeTid) const;

private:
    explicit WriteTracker(UniqueFd userfault) : userfault_(std::move(userfault)) {}

    UniqueFd userfault_;
    Ranges tracked_;
};

}  // namespace omx
