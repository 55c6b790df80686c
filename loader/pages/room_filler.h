// What the side that a process comes to can do for its rooms by itself, while that still runs elsewhere (precopy.h): put back what was
// kept of it, and make the pages for which it is going to stand still. A page costs the kernel more to make than to fill.
#pragma once
#include "loader/os/address_ranges.h"
#include "loader/pages/kept_pages.h"
#include "loader/os/memory_left.h"
#include "loader/pages/page_digests.h"
#include "protocol/transport/link.h"

namespace omx {

// Nothing of it can fail: what can't be written, or finds no memory, the other side isn't told of, and sends.
class RoomFiller {
public:
    // `link` leads to that side, which hears of each step by a `held` frame.
    RoomFiller(const ExpectFrame& expect, Link& link)
        : pid_(expect.pid), rooms_(expect.rooms), seed_(expect.seed), digests_(expect.seed), link_(link) {}
    void put_back(KeptPages kept) { kept_ = std::move(kept), siblings_.reset(); }
    // What a process like it has had.
    void put_in(std::shared_ptr<const KeptPages> siblings) { siblings_ = std::move(siblings); }
    // Pages that have never had contents.
    void make(Ranges pages) { to_make_.assign(pages.begin(), pages.end()); }
    // About a millisecond's work in the memory of this thread. False: there is none left.
    bool step(HomeTid);
    // Kept pages that come from elsewhere, as far as they lie in a room.
    void put(HomeTid, PageSource::Run);
    // That it isn't done yet.
    void say_so() { link_.send(FrameType::held, 0, HeldFrame{.pid = pid_, .seed = seed_}); }

private:
    void make_some(HomeTid);

    HomePid pid_;
    std::vector<Room> rooms_;
    DigestSeed seed_;
    PageDigests digests_;
    Link& link_;
    KeptPages kept_;
    std::shared_ptr<const KeptPages> siblings_;
    KeptPages::Cursor cursor_;
    std::deque<AddressRange> to_make_;
    MemoryBudget budget_;
};

}  // namespace omx
