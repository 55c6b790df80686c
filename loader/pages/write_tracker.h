// Has the kernel note which anonymous pages a process writes, for a pre-copy or between two checkpoints (userfaultfd's
// WP_ASYNC and PAGEMAP_SCAN, Linux 6.7). A page is dirty until it has been protected, and from its next write on. That
// write costs some microseconds. The kernel does not track a mapping that mremap has moved.
#pragma once
#include <optional>

#include "loader/procfs/page_map.h"

namespace omx {

class WriteTracker {
public:
    // The process itself must have made the userfaultfd. No other one can track the same mappings while this lives.
    // There is none if the descriptor is invalid, or if the kernel is too old.
    static std::optional<WriteTracker> of(HomeTid, UniqueFd userfault);

    // Tracking a part of a mapping splits it, and its next mremap would fail.
    bool track(AddressRange whole_mappings);
    void untrack(AddressRange);
    [[nodiscard]] bool is_tracked(uint64_t address) const;

    // These four concern only existing pages, because marking the others would allocate page tables.
    [[nodiscard]] Result<Ranges> dirty(const Ranges& within) const;
    [[nodiscard]] Result<Ranges> clean(const Ranges& within) const;
    // Each returns the pages that it has protected.
    Result<Ranges> protect_all(const Ranges& within);
    Result<Ranges> protect_dirty(const Ranges& within);

private:
    WriteTracker(HomeTid tid, UniqueFd userfault) : userfault_(std::move(userfault)), pages_(tid) {}

    UniqueFd userfault_;
    PageMap pages_;
};

}  // namespace omx
