// What the side that a process comes to can do for its rooms by itself, while that still runs elsewhere (precopy.h): put back what was
// kept of it, and make the pages for which it is going to stand still. A page costs the kernel more to make than to fill.
#pragma once
#include "loader/os/address_ranges.h"
#include "loader/pages/kept_pages.h"
#include "loader/os/memory_left.h"
#include "loader/pages/page_digests.h"
#include "loader/pages/staged_digests.h"
#include "protocol/transport/link.h"

namespace omx {

// Nothing of it can fail: what can't be written, or finds no memory, the other side isn't told of, and sends.
class RoomFiller {
public:
    // `link` leads to that side, which hears of each step by a `held` frame.
    RoomFiller(const ExpectFrame& expect, Link& link)
        : pid_(expect.pid), rooms_(expect.rooms), seed_(expect.seed),
          digests_(expect.family ? expect.family.seed : expect.seed), link_(link) {}
    void put_back(KeptPages kept) { kept_ = std::move(kept); }
    // These rooms hold pages of its family. The other side is told which, and the filler writes nothing into them.
    void offer(HomeTid, Staging, std::shared_ptr<PageDigests> known = {});
    const Staging& staging() const { return staging_; }
    // Pages that have never had contents.
    void make(const Ranges& pages);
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
    Staging staging_;
    std::optional<StagedDigests> offered_;
    std::deque<AddressRange> to_make_;
    MemoryBudget budget_;
};

}  // namespace omx
