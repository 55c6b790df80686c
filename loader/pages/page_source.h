// The pages of a stopped process that are its own, run by run: so much memory as one likes, without ever holding it.
#pragma once
#include "loader/os/address_gaps.h"
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/base/unique_fd.h"
#include <array>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

namespace omx {

class PageDigests;
class ProcDir;

// Pages that nobody may touch, by MADV_GUARD_INSTALL: no mapping of their own shows them. None on kernels that don't tell
// (before Linux 6.16).
std::vector<AddressRange> guards_of(const ProcDir&);

struct PageRange {
    uint64_t start = 0, end = 0;
    bool everything = false;           // shared memory: the page tables don't tell what is in it
    bool of_file = false;              // where a page of zeroes isn't what would be there by itself
    bool written_only = false;         // since a Precopy has looked last
    std::shared_ptr<PageDigests> there{};          // what the other side has of them already
};

// The pages in a range that are there, or swapped out. `pagemap`: the process's file of that name.
Result<std::vector<AddressRange>> pages_in(int pagemap, AddressRange, bool may_scan = true);

// A word of /proc/PID/pagemap says that a page of the process's own is there, or swapped out: not a file's, not shared.
bool is_own_page(uint64_t pagemap_word);

class PageSource {
public:
    static Result<PageSource> open(HomeTid, std::vector<PageRange>);
    struct Run {                                           // valid until the next one is asked for
        uint64_t address = 0;
        View bytes;
        void trim();                                       // pages of zeroes at both ends are there by themselves
    };
    // Is shown all that is read, in order, whether it is given or not.
    void show(std::function<void(Run)> to) { shown_to_ = std::move(to); }
    // For the child of a vfork, whose parent's other threads may unmap memory meanwhile.
    void skip_vanished_pages() { skips_vanished_ = true; }
    // Its failure takes the place of the end.
    void check_at_end(std::function<Status()> check) { final_check_ = std::move(check); }
    // The next run of at most `most_bytes`, without pages of zeroes at its ends, but for those of files. nullopt: that
    // was all. An empty one: it has compared pages for a while, and the other side has them all.
    Result<std::optional<Run>> next(size_t most_bytes);
    // Whether all that has been shown has been seen to.
    bool is_between_reads() const { return to_compare_.bytes.empty(); }

private:
    PageSource(HomeTid tid, UniqueFd memory, UniqueFd pagemap, std::vector<PageRange> ranges)
        : tid_(tid), memory_(std::move(memory)), pagemap_(std::move(pagemap)), ranges_(std::move(ranges)) {}
    Status look_ahead();
    Result<bool> scan();
    Result<size_t> read(uint64_t address, size_t bytes);
    Run next_news();
    bool has_alone(uint64_t address, size_t bytes) const;

    HomeTid tid_;
    UniqueFd memory_, pagemap_;
    std::vector<PageRange> ranges_;
    size_t range_ = 0;                 // that is being looked through,
    uint64_t at_ = 0;                  // from here on
    std::vector<AddressRange> found_;  // pages there that are to be sent
    size_t next_found_ = 0;
    bool everything_ = false, of_file_ = false;    // of the range that they are in
    std::shared_ptr<PageDigests> there_;           // likewise
    Run to_compare_;                               // in buffer_
    bool skips_vanished_ = false;
    bool can_scan_ = true;             // PAGEMAP_SCAN, Linux 6.7
    // Aligned as its source is: on some CPUs a copy to a slightly greater offset in the page is much slower.
    struct alignas(4096) Page { std::array<std::byte, 4096> bytes; };
    std::vector<Page> buffer_;
    std::function<void(Run)> shown_to_;
    std::function<Status()> final_check_;
};

}  // namespace omx
