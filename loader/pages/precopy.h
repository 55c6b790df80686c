// Pre-copy: the memory of a process travels while it still runs, so that it stands still only for what it has written since.
// The kernel remembers that: it protects pages, and lets whoever writes to one do so by itself (userfaultfd's WP_ASYNC and
// PAGEMAP_SCAN, Linux 6.7).
//
// Where it can't, each round reads all of that memory, and so does the end: what has the digest that it had is not sent again
// (page_digests.h). Likewise for who has a file open with O_DIRECT: a disk writes past the page tables, unseen.
//
// Nor are pages sent ahead that the other side still holds from an earlier journey, or that have been written again before their turn.
#pragma once
#include "loader/os/address_ranges.h"
#include "loader/image/image.h"
#include "loader/pages/kept_pages.h"
#include "loader/pages/page_digests.h"
#include "protocol/wire/frames.h"
#include "protocol/transport/link.h"
#include <memory>
#include <span>

namespace omx {

// Its big private mappings. None if all it has is little.
std::vector<Room> rooms_for(HomePid, size_t most = kMostRooms);
// Of one that stands still, and has been mapped anew on the other side.
std::vector<Room> rooms_in(std::span<const Region>);
// Ascending ranges, each of which may lie in several rooms side by side.
bool lie_in(std::span<const Room>, std::span<const AddressRange>);

// The rooms that the other side is asked for, and what it has put into them by itself (room_filler.h).
struct OtherSide {
    std::vector<Room> rooms;
    DigestSeed seed = rooms.empty() ? DigestSeed() : new_digest_seed();
    std::shared_ptr<PageDigests> digests{};        // none: it holds nothing
    Ranges held{};                                 // in any order
    Family family{};
    static OtherSide of(HomePid, bool knows_families);
    ExpectFrame expect(HomePid pid, std::vector<FileKey> files) const { return {pid, std::move(files), rooms, seed, {}, family}; }
    // What belongs to another journey is ignored.
    void holds(const HeldFrame&);
    // For who stands still without a Precopy: of its `own` pages those that are held are sent only if they differ.
    void compare_held(std::vector<PageRange>& own) const;
};

class Precopy {
public:
    // `userfault` has been made by a thread of the process: only then it concerns its memory. While it is open a page costs its
    // first writer some microseconds. It needn't be valid.
    static Result<Precopy> begin(HomePid, UniqueFd userfault, OtherSide);
    // Without any round: all that the other side lacks goes while the process stands still.
    static Result<Precopy> stop_and_copy(HomePid, OtherSide);
    // Sends some. `done`: the process may be stopped, since little is left, or it writes too fast for us; all has left by then.
    enum class Next : uint8_t { at_once, when_link_takes_more, done };
    Next send_some(Link&);
    // Behind that: the pages for which it is going to stand still, and that the other side would have to make then. None if they are few.
    Ranges to_come() const;
    // Nothing more is sent, and nothing of what has been counts.
    void give_up() { missed_some_ = true, round_.reset(); }
    uint64_t bytes() const { return bytes_; }          // that have been sent
    KeptPages take_kept() { return std::exchange(kept_, {}); }
    // It stands still. Of its `own` pages those stay that the other side lacks; the result is where that one has the rest.
    // `watched`: its mappings that are still those which are watched, as /proc/PID/smaps says.
    Result<Ranges> settle(std::vector<PageRange>& own, std::span<const AddressRange> watched, std::span<const Region>) const;
    // After `settle`. A family's pages must precede the image, to become a base. If there has been no round, they are taken out of
    // `own`, and the result is true: `send_some` sends them then, and `has_failed` must be false afterwards.
    bool send_family_first(std::vector<PageRange>& own, const Ranges& in_place);
    bool has_failed() const { return missed_some_; }
    // Older kernels leave pages marked if their mapping is moved while it is watched.
    void unwatch_family() const;

private:
    Precopy(HomePid, UniqueFd pagemap, OtherSide);
    Result<Ranges> next_round();
    Result<Ranges> next_round_of_digests();
    bool open_round();
    bool leave_out_rewritten();
    void has_read(PageSource::Run);
    bool pays(uint64_t bytes) const;
    Result<Ranges> written(uint64_t flags) const;
    Result<Ranges> all_pages() const;
    bool fits_its_rooms(const PageRange&, std::span<const Region>) const;
    bool can_be_unstaged(const PageRange&) const;
    void note_in_place(AddressRange common, const Ranges& there, Ranges& in_place, std::vector<PageRange>& zeroes) const;

    HomePid pid_;
    UniqueFd userfault_, pagemap_;
    std::shared_ptr<PageDigests> digests_;     // instead of the userfaultfd; with it, for the first round
    std::vector<Room> rooms_;
    std::unique_ptr<PageSource> round_;        // that is being sent:
    Ranges round_pages_;                       // these,
    uint64_t reached_ = 0;                     // up to this address,
    uint64_t read_ = 0, next_look_ = 0;        // so many bytes; then we look what has been written again
    Ranges sent_;                              // where the other side may have something else than zeroes
    Ranges made_;                              // where it has pages; in any order
    Ranges family_rooms_, maybe_staged_;
    KeptPages kept_;
    int rounds_ = 0;
    bool has_rounds_ = false;
    uint64_t last_bytes_ = 0;                  // that the last round had
    uint64_t bytes_ = 0, bytes_before_round_ = 0;
    bool missed_some_ = false;
};

}  // namespace omx
