// Pre-copy: the memory of a process travels while it still runs, so that it stands still only for what it has written since.
// The kernel remembers that: it protects pages, and lets whoever writes to one do so by itself (userfaultfd's WP_ASYNC and
// PAGEMAP_SCAN, Linux 6.7).
//
// Where it can't, each round reads all of that memory, and so does the end: what has the digest that it had is not sent again
// (page_digests.h). Likewise for who has a file open with O_DIRECT: a disk writes past the page tables, unseen.
#pragma once
#include "loader/image.h"
#include "loader/page_source.h"
#include "protocol/frames.h"
#include "protocol/link.h"
#include <memory>
#include <span>

namespace omx {

// Its big private mappings. None if all it has is little.
std::vector<Room> rooms_for(HomePid);
// Ascending ranges, each of which may lie in several rooms side by side.
bool lie_in(std::span<const Room>, std::span<const AddressRange>);

class Precopy {
public:
    // `userfault` has been made by a thread of the process: only then it concerns its memory. While it is open a page costs its
    // first writer some microseconds. It needn't be valid.
    static Result<Precopy> begin(HomePid, UniqueFd userfault, std::vector<Room>);
    // Sends some. `done`: the process may be stopped, since little is left, or it writes too fast for us; all has left by then.
    enum class Next : uint8_t { at_once, when_link_takes_more, done };
    Next send_some(Link&);
    // Nothing more is sent, and nothing of what has been counts.
    void give_up() { missed_some_ = true, round_.reset(); }
    uint64_t bytes() const { return bytes_; }          // that have been sent
    // It stands still. Of its `own` pages those stay that the other side lacks; the result is where that one has the rest.
    // `watched`: its mappings that are still those which are watched, as /proc/PID/smaps says.
    Result<std::vector<AddressRange>> settle(std::vector<PageRange>& own, std::span<const AddressRange> watched,
                                             std::span<const Region>) const;

private:
    Precopy(HomePid pid, UniqueFd userfault, UniqueFd pagemap, std::vector<Room> rooms)
        : pid_(pid), userfault_(std::move(userfault)), pagemap_(std::move(pagemap)), rooms_(std::move(rooms)) {}
    Result<std::vector<PageRange>> next_round();
    Result<std::vector<PageRange>> next_round_of_digests();
    bool pays(uint64_t bytes) const;
    Result<std::vector<AddressRange>> written(uint64_t flags) const;
    bool fits_its_rooms(const PageRange&, std::span<const Region>) const;
    void note_in_place(AddressRange, const std::vector<AddressRange>& there, std::vector<AddressRange>& in_place,
                       std::vector<PageRange>& zeroes) const;

    HomePid pid_;
    UniqueFd userfault_, pagemap_;
    std::shared_ptr<PageDigests> digests_;     // instead of the userfaultfd
    std::vector<Room> rooms_;
    std::unique_ptr<PageSource> round_;        // that is being sent
    std::vector<AddressRange> sent_;   // ascending, apart
    int rounds_ = 0;
    uint64_t last_bytes_ = 0;          // that the last round had
    uint64_t bytes_ = 0, bytes_before_round_ = 0;
    bool missed_some_ = false;
};

}  // namespace omx
