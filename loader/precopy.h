// Pre-copy: the memory of a process travels while it still runs, so that it stands still only for what it has written since.
// The kernel remembers that: it protects pages, and lets whoever writes to one do so by itself (userfaultfd's WP_ASYNC and
// PAGEMAP_SCAN, Linux 6.7).
//
// Writes past the page tables are not seen: by a disk, say, to who reads a file with O_DIRECT. Of who has such a file open
// everything travels again.
#pragma once
#include "loader/page_source.h"
#include "protocol/frames.h"
#include "protocol/link.h"
#include <memory>
#include <span>

namespace omx {

// Its big private mappings. None if all it has is little, or can't be watched.
std::vector<Room> rooms_for(HomePid);
// Ascending ranges, each of which may lie in several rooms side by side.
bool lie_in(std::span<const Room>, std::span<const AddressRange>);

class Precopy {
public:
    // `userfault` has been made by a thread of the process: only then it concerns its memory. While it is open a page costs its
    // first writer some microseconds.
    static Result<Precopy> begin(HomePid, UniqueFd userfault, std::vector<Room>);
    // Sends some. `done`: the process may be stopped, since little is left, or it writes too fast for us; all has left by then.
    enum class Next : uint8_t { at_once, when_link_takes_more, done };
    Next send_some(Link&);
    // Nothing more is sent, and nothing of what has been counts.
    void give_up() { missed_some_ = true, round_.reset(); }
    uint64_t bytes() const { return bytes_; }          // that have been sent
    // It stands still. Of its `own` pages those stay that the other side lacks; the result is where that one has the rest.
    // `watched`: its mappings that are still those which are watched, as /proc/PID/smaps says.
    Result<std::vector<AddressRange>> settle(std::vector<PageRange>& own, std::span<const AddressRange> watched) const;

private:
    Precopy(HomePid pid, UniqueFd userfault, UniqueFd pagemap, std::vector<Room> rooms)
        : pid_(pid), userfault_(std::move(userfault)), pagemap_(std::move(pagemap)), rooms_(std::move(rooms)) {}
    Result<std::vector<PageRange>> next_round();
    Result<std::vector<AddressRange>> written(uint64_t flags) const;

    HomePid pid_;
    UniqueFd userfault_, pagemap_;
    std::vector<Room> rooms_;
    std::unique_ptr<PageSource> round_;        // that is being sent
    std::vector<AddressRange> sent_;   // ascending, apart
    int rounds_ = 0;
    uint64_t last_bytes_ = 0;          // that the last round had
    uint64_t bytes_ = 0;
    bool missed_some_ = false;
};

}  // namespace omx
