// Reads the pages that are a process's own, run by run, and so never holds much of its memory.
#pragma once
#include <array>
#include <deque>
#include <functional>
#include <memory>

#include "loader/procfs/page_map.h"
#include "protocol/base/bytes.h"

namespace omx {

class PageDigests;

struct PageRange {
    uint64_t start = 0, end = 0;
    bool everything = false;               // The page tables are not asked which pages exist.
    bool of_file = false;                  // A page of zeroes is not what the destination has anyway.
    bool written_only = false;             // Only the pages that a WriteTracker shows as dirty.
    std::shared_ptr<PageDigests> there{};  // What the destination has already.

    [[nodiscard]] PageRange part(AddressRange range) const {
        return {range.start, range.end, everything, of_file, written_only, there};
    }
};

// Removes the parts that lie in `wanted`, and returns them.
std::vector<PageRange> take_parts(std::vector<PageRange>&, const Ranges& wanted);

class PageSource {
public:
    struct Run {
        uint64_t address = 0;
        View bytes;
    };
    static Result<PageSource> open(HomeTid, const std::vector<PageRange>&);

    // For the child of a vfork, whose parent's other threads may unmap memory meanwhile.
    void skip_vanished_pages() { skips_vanished_ = true; }
    // Its failure takes the place of the end.
    void check_at_end(std::function<Status()> check) { final_check_ = std::move(check); }
    // Those of these pages that have not been read yet never will be.
    void leave_out(const Ranges&);

    // The next run of at most `most_bytes`, which is valid until the next call, or nothing at the end. It is empty if
    // pages have been compared for a while, and the destination has them all.
    Result<std::optional<Run>> next(size_t most_bytes);
    [[nodiscard]] uint64_t read_bytes() const { return read_bytes_; }

private:
    // On some CPUs a copy to a slightly greater offset in the page is much slower.
    struct alignas(4096) Page {
        std::array<std::byte, 4096> bytes;
    };
    PageSource(HomeTid tid, UniqueFd memory) : tid_(tid), memory_(std::move(memory)), pages_(tid) {}
    [[nodiscard]] Result<Ranges> pages_of(const PageRange&) const;
    Result<View> read(uint64_t address, size_t bytes);

    HomeTid tid_;
    UniqueFd memory_;
    PageMap pages_;
    std::vector<PageRange> ranges_;
    size_t next_range_ = 0;
    PageRange range_;                 // It is being read,
    std::deque<AddressRange> found_;  // and these of its pages are left.
    Run to_compare_;
    std::vector<Page> buffer_;
    uint64_t read_bytes_ = 0;
    bool skips_vanished_ = false;
    std::function<Status()> final_check_;
};

}  // namespace omx
