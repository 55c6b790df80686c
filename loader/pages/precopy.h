// The source's side of a pre-copy, at home and on a node (docs/internals/migration.md). Memory travels in rounds while
// its process runs, and only what has changed since then is left for the downtime. A WriteTracker finds those pages.
// Without one, each round and the final pass read all pages, and compare their digests.
#pragma once
#include "loader/pages/page_digests.h"
#include "loader/pages/rooms.h"
#include "loader/pages/write_tracker.h"
#include "protocol/transport/link.h"

namespace omx {

class Precopy {
public:
    // The destination has mapped the rooms in all but the first. When it is `idle`, all frames have left the link.
    enum class Stage : uint8_t { announced, awaits_thread, awaits_tracker, sending, idle };

    Precopy() = default;
    Precopy(HomePid pid, std::vector<Room> rooms, const DigestSeed& seed) : expect_{pid, {}, std::move(rooms), seed} {}
    // Chooses the rooms of a running process.
    static Precopy plan(HomePid, bool knows_families);

    [[nodiscard]] const ExpectFrame& announcement() const { return expect_; }
    [[nodiscard]] const Family& family() const { return expect_.family; }
    // The destination has these pages already. A frame of another migration is ignored.
    void on_held(const HeldFrame&);
    [[nodiscard]] bool has_held_pages() const { return !held_.empty(); }

    // These follow the destination's consent. Only a thread of the process can make a userfaultfd for its memory.
    void await_thread() { stage_ = Stage::awaits_thread; }
    void await_tracker() { stage_ = Stage::awaits_tracker; }
    // The descriptor may be invalid.
    void begin_rounds(UniqueFd userfault);
    void skip_rounds();
    // While it is `sending`. True: there is more to do at once.
    bool send_some(Link&);
    // Nothing more is sent, and nothing that has been sent counts.
    void give_up();

    // For the frozen process. Leaves in `own` the pages that the destination lacks, and returns where it has the rest.
    // `tracked` are the mappings that /proc/PID/smaps still shows as tracked.
    Ranges settle(std::vector<PageRange>& own, std::span<const AddressRange> tracked, std::span<const Region>) const;
    // After `settle`. A family's pages must precede the image, to become a base. If there has been no round, they are
    // taken out of `own`, and the result is true. It is `sending` again then, and must not fail.
    bool send_family_first(std::vector<PageRange>& own, const Ranges& in_place);
    // Instead of `settle`, if the destination has named its pages only after the dump.
    void compare_held(std::vector<PageRange>& own) const;
    // Ending the tracker takes long while the memory is still mapped, so the caller may keep it until then.
    std::optional<WriteTracker> release_tracker();

    [[nodiscard]] Stage stage() const { return stage_; }
    [[nodiscard]] bool is_busy() const { return stage_ != Stage::announced && stage_ != Stage::idle; }
    [[nodiscard]] bool has_failed() const { return has_failed_; }
    [[nodiscard]] uint64_t sent_bytes() const { return sent_bytes_; }

private:
    bool track_rooms(WriteTracker&) const;
    [[nodiscard]] bool pays(uint64_t bytes) const;
    Result<Ranges> next_round();
    void begin_round();
    [[nodiscard]] bool fits_its_rooms(const PageRange&, std::span<const Region>) const;
    [[nodiscard]] bool can_be_unstaged(const PageRange&, const Ranges& maybe_staged) const;

    ExpectFrame expect_{};
    Stage stage_ = Stage::announced;
    PageMap pages_{UniqueFd()};
    std::optional<WriteTracker> tracker_;
    std::shared_ptr<PageDigests> digests_;  // With a tracker, only the first round needs them.
    Ranges held_;                           // In any order.
    Ranges sent_;                           // Here, and in `held_`, the destination may have more than zeroes.
    std::optional<PageSource> source_;
    uint64_t next_look_ = 0;  // For pages that have been written again, once the round has read so many bytes.
    int rounds_ = 0;
    uint64_t sent_bytes_ = 0, bytes_before_round_ = 0, last_round_bytes_ = 0;
    bool has_rounds_ = false, has_failed_ = false;
};

}  // namespace omx
