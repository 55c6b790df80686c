// The memory with which a forked child has arrived, kept for its siblings. Home then sends only the pages that differ
// (loader/pages/room_filler.h). It owns one copy for each of a few families, which the kernel may take back at any
// time.
#pragma once
#include <map>
#include <memory>

#include "loader/pages/kept_pages.h"
#include "protocol/wire/frames.h"

namespace omx {

class FamilyPages {
public:
    explicit FamilyPages(Loop& loop) : expiry_(loop, [this] { drop_unused(); }) {}

    // `family` is 0 for a process that has none.
    void expect(uint64_t family, const ExpectFrame&);
    void forget(HomePid pid) { expected_.erase(pid); }
    // Null if no sibling has been here.
    std::shared_ptr<const KeptPages> of(HomePid);
    // The process has arrived, and has not run yet.
    void keep(HomePid);

private:
    using Clock = std::chrono::steady_clock;
    struct Family {
        std::shared_ptr<const KeptPages> pages;
        Clock::time_point used, stale_at;
    };
    struct Expected {
        uint64_t family;
        std::vector<Room> rooms;
    };
    void drop_unused();

    std::map<HomePid, Expected> expected_;
    std::map<uint64_t, Family> families_;
    Alarm expiry_;
};

}  // namespace omx
