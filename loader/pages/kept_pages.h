// What has gone ahead of a process stays for a while on the side that it has left: should it come back, only the pages that differ have
// to travel (room_filler.h). It is memory that the kernel may take whenever it has a use for it (MADV_FREE, madvise(2)): what it has taken
// reads as zeroes. Nothing relies on what is read here; it is compared with what the process has by then.
#pragma once
#include "loader/pages/page_source.h"
#include "protocol/event/alarm.h"
#include <chrono>
#include <deque>
#include <map>

namespace omx {

class KeptPages {
public:
    KeptPages() = default;
    // With room for so many bytes; for none if this machine is short of memory. To keep them may take a tenth of a second, and beyond that
    // one part in so many of the time: then some are left out. A link that fast brings them back as soon.
    explicit KeptPages(uint64_t most_bytes, int one_part_in = 1);
    // Whole pages. Of the same address the later ones count.
    void add(uint64_t address, View pages);
    bool empty() const { return runs_.empty(); }
    // The oldest of what is left, which is given back. A copy: it doesn't change any more. Valid until the next one; may be empty.
    PageSource::Run take();
    // From the first to the last that were added.
    std::chrono::nanoseconds took() const { return last_added_ - since_; }

private:
    struct Unmap {
        size_t bytes;
        void operator()(std::byte*) const;
    };
    void advise_behind(uint64_t& advised, uint64_t reached, int advice);

    std::unique_ptr<std::byte, Unmap> mapping_{nullptr, Unmap{0}};
    std::span<std::byte> room_;                    // in it: huge pages
    std::deque<AddressRange> runs_;                // of the process; they lie there one behind the other
    uint64_t added_ = 0, freed_ = 0, taken_ = 0, dropped_ = 0;     // bytes
    Bytes copy_;
    std::chrono::steady_clock::time_point since_ = std::chrono::steady_clock::now(), last_added_ = since_;
    std::chrono::nanoseconds spent_{};
    int one_part_in_ = 1;
};

// Has them of each process for a hundred times as long as they took to send, but for `least`, and an hour at most.
class PageKeeper {
public:
    explicit PageKeeper(Loop& loop, std::chrono::nanoseconds least = std::chrono::minutes(1))
        : least_(least), alarm_(loop, [this] { drop_old(); }) {}
    void keep(HomePid, KeptPages);
    KeptPages take(HomePid);                       // empty: there are none
    bool empty() const { return kept_.empty(); }

private:
    struct Kept { KeptPages pages; std::chrono::steady_clock::time_point until; };
    void drop_old();

    std::map<HomePid, Kept> kept_;
    std::chrono::nanoseconds least_;
    Alarm alarm_;
};

}  // namespace omx
