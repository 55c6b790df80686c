#include "loader/pages/precopy.h"

#include <fcntl.h>

#include <algorithm>
#include <filesystem>

#include "loader/image/image_check.h"
#include "loader/os/proc_fields.h"
#include "loader/pages/family.h"
#include "loader/pages/send_pages.h"
#include "loader/procfs/maps.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/recorder/precondition.h"

namespace omx {
namespace {

constexpr uint64_t kLittleBytes = 4 << 20;  // Sending them takes some milliseconds.

// With O_DIRECT a disk writes past the page tables, where no tracker sees it. The flags in fdinfo are octal.
bool reads_past_page_tables(HomePid pid) {
    std::error_code error;
    for (const auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/fdinfo", pid.value), error)) {
        if (field_number(read_text_file(entry.path()).value_or(""), "flags", 8).value_or(0) & O_DIRECT) return true;
    }
    return static_cast<bool>(error);
}

}  // namespace

Precopy Precopy::plan(HomePid pid, bool knows_families) {
    Precopy precopy(pid, choose_rooms(pid, knows_families ? kMostRoomsWithFamily : kMostRooms), new_digest_seed());
    auto& expect = precopy.expect_;
    if (knows_families) expect.family = family_of(pid, expect.rooms);
    size_t others = 0;
    for (const auto& room : std::exchange(expect.rooms, {}))
        if (overlaps(expect.family.rooms, room.range) || ++others <= kMostRooms) expect.rooms.push_back(room);
    return precopy;
}

void Precopy::on_held(const HeldFrame& frame) {
    AddressRange pages{frame.address, frame.address + frame.digests.size() * kPage};
    if (stage_ != Stage::announced || frame.seed != expect_.seed) return;
    if (pages.start >= pages.end || !lie_in(expect_.rooms, {&pages, 1})) return;
    if (!digests_) digests_ = std::make_shared<PageDigests>(seed_of_digests(expect_));
    digests_->put(frame.address, frame.digests);
    append(held_, pages);
}

// ---- the rounds ----

void Precopy::skip_rounds() {
    if (!OMX_EXPECT(stage_ == Stage::announced, expect_.pid.value)) return;
    stage_ = Stage::idle;
    pages_ = PageMap(HomeTid(expect_.pid.value));
}

void Precopy::begin_rounds(UniqueFd userfault) {
    if (!OMX_EXPECT(stage_ < Stage::sending, expect_.pid.value)) return;
    stage_ = Stage::sending;
    pages_ = PageMap(HomeTid(expect_.pid.value));
    has_rounds_ = true;
    if (!reads_past_page_tables(expect_.pid))
        tracker_ = WriteTracker::of(HomeTid(expect_.pid.value), std::move(userfault));
    if (tracker_ && !track_rooms(*tracker_)) tracker_.reset();
    if (!tracker_ && !digests_) digests_ = std::make_shared<PageDigests>(expect_.seed);
}

// A mapping may have grown since its room was chosen.
bool Precopy::track_rooms(WriteTracker& tracker) const {
    auto mappings = maps_of(expect_.pid);
    for (auto range : ranges_of(expect_.rooms)) {
        for (const auto& mapping : mappings)
            if (mapping.start < range.end && mapping.end > range.start)
                range = {std::min(mapping.start, range.start), std::max(mapping.end, range.end)};
        if (!tracker.track(range)) return false;
    }
    return true;
}

void Precopy::give_up() {
    has_failed_ = true;
    source_.reset();
}

// Whether another round of so many bytes is worth its time.
bool Precopy::pays(uint64_t bytes) const {
    constexpr int kMostRounds = 8;
    return bytes > kLittleBytes && (!last_round_bytes_ || bytes < last_round_bytes_ / 4 * 3) && rounds_ < kMostRounds;
}

// The result is empty if there is to be none.
Result<Ranges> Precopy::next_round() {
    if (!has_rounds_ || has_failed_) return Ranges();
    auto rooms = ranges_of(expect_.rooms);
    if (!tracker_) {
        // The size of such a round is known only afterwards, so the next is taken to be like the last.
        auto bytes = sent_bytes_ - std::exchange(bytes_before_round_, sent_bytes_);
        if (rounds_ > 0 && !pays(bytes)) return Ranges();
        last_round_bytes_ = bytes;
        return pages_.existing(rooms);
    }
    auto dirty = OMX_VALUE(rounds_ > 0 ? tracker_->dirty(rooms) : pages_.existing(rooms));
    if (!pays(bytes_of(dirty))) return Ranges();
    last_round_bytes_ = bytes_of(dirty);
    auto pages = rounds_ > 0 ? tracker_->protect_dirty(rooms) : tracker_->protect_all(rooms);
    // A read may have been under way when the pages were protected.
    if (!pages || reads_past_page_tables(expect_.pid)) give_up();
    return has_failed_ ? Ranges() : pages;
}

void Precopy::begin_round() {
    auto pages = next_round().value_or(Ranges());
    if (pages.empty()) return;
    rounds_++;
    sent_ = united(sent_, pages);
    next_look_ = kLittleBytes;
    std::vector<PageRange> ranges;
    ranges.reserve(pages.size());
    // From the second round on, a page of zeroes may replace another.
    for (auto [start, end] : pages)
        ranges.push_back({.start = start, .end = end, .everything = true, .of_file = rounds_ > 1, .there = digests_});
    auto source = PageSource::open(HomeTid(expect_.pid.value), ranges);
    if (!source) return give_up();
    source_ = std::move(*source);
}

bool Precopy::send_some(Link& link) {
    constexpr size_t kQueuedBytes = 4 << 20;
    if (!OMX_EXPECT(stage_ == Stage::sending, expect_.pid.value)) return false;
    // Other frames overtake pages, so a round is over only when the queue is empty.
    if (link.queued_bytes() >= (source_ ? kQueuedBytes : 1)) return false;
    if (!source_) begin_round();
    if (!source_) {
        stage_ = Stage::idle;
        return false;
    }
    // A page that has been written again before its turn would be sent in vain, as would nearly all of a simulation's.
    // It stays dirty, so a later round or the downtime has it.
    if (tracker_ && source_->read_bytes() >= next_look_) {
        next_look_ = 2 * source_->read_bytes();  // A look takes 5 ms for each GiB.
        source_->leave_out(tracker_->dirty(ranges_of(expect_.rooms)).value_or(Ranges()));
    }
    // This fails if the process has unmapped some of the pages meanwhile.
    auto sent = omx::send_some(*source_, expect_.pid, link, FrameType::pages_ahead);
    if (!sent) give_up();
    if (sent) sent_bytes_ += sent->bytes;
    if (sent && sent->last) source_.reset();
    if (!source_ && tracker_) digests_.reset();
    return link.queued_bytes() < kQueuedBytes;
}

std::optional<WriteTracker> Precopy::release_tracker() {
    // Older kernels leave pages marked if their mapping is moved while it is tracked, and a family's pages are moved.
    if (tracker_)
        for (auto room : expect_.family.rooms) tracker_->untrack(room);
    return std::exchange(tracker_, std::nullopt);
}

// ---- the downtime ----

// Whatever has become of the mappings that were there, this one can be made of its rooms.
bool Precopy::fits_its_rooms(const PageRange& range, std::span<const Region> regions) const {
    auto region = std::ranges::lower_bound(regions, range.start, {}, &Region::start);
    if (range.everything || region == regions.end() || region->start != range.start) return false;
    if (region->kind != RegionKind::anonymous || (region->traits & trait::grows_down)) return false;
    const auto& rooms = expect_.rooms;
    auto first = std::ranges::upper_bound(rooms, range.start, {}, [](const Room& room) { return room.range.end; });
    auto last = std::find_if(first, rooms.end(), [&](const Room& room) { return room.range.start >= range.end; });
    auto is_alike = [&](const Room& room) { return room.no_reserve == ((region->traits & trait::no_reserve) != 0); };
    return first != last && std::all_of(first, last, is_alike);
}

// A staged room cannot be joined with other memory. A mapping can use one only if it begins there and meets no other.
bool Precopy::can_be_unstaged(const PageRange& range, const Ranges& maybe_staged) const {
    if (!overlaps(maybe_staged, {range.start, range.end})) return true;
    const auto& rooms = expect_.rooms;
    auto first = std::ranges::upper_bound(rooms, range.start, {}, [](const Room& room) { return room.range.end; });
    return first->range.start <= range.start && (first + 1 == rooms.end() || first[1].range.start >= range.end);
}

Ranges Precopy::settle(std::vector<PageRange>& own, std::span<const AddressRange> tracked,
                       std::span<const Region> regions) const {
    constexpr uint64_t kLeastHoleBytes = 256 << 10;  // A smaller hole is filled with zeroes, and not mapped anew.
    if (stage_ != Stage::idle || has_failed_) return {};
    const auto rooms = ranges_of(expect_.rooms), held = united({}, held_), filled = united(sent_, held);
    Ranges maybe_staged, in_place;
    std::ranges::copy_if(rooms, std::back_inserter(maybe_staged),
                         [&](auto room) { return overlaps(held, room) || overlaps(expect_.family.rooms, room); });
    std::vector<PageRange> rest, zeroes;
    for (auto range : own) {
        bool is_usable = tracker_ ? std::ranges::binary_search(tracked, range.start, {}, &AddressRange::start)
                                  : fits_its_rooms(range, regions);
        if (!is_usable || !can_be_unstaged(range, maybe_staged)) {
            rest.push_back(range);
            continue;
        }
        auto existing = pages_.existing({{range.start, range.end}});
        if (!existing) return {};
        auto common = without(rooms, {}, {range.start, range.end});
        Ranges holes;
        for (auto freed : without(without(filled, {}, {range.start, range.end}), *existing)) {
            if (freed.end - freed.start >= kLeastHoleBytes)
                holes.push_back(freed);
            else
                zeroes.push_back({.start = freed.start, .end = freed.end, .everything = true, .of_file = true});
        }
        std::ranges::copy(without(common, holes), std::back_inserter(in_place));
        // A page of zeroes may have been another when it was sent.
        if (tracker_ && !common.empty()) range.written_only = range.of_file = true;
        if (tracker_ || !digests_) {
            rest.push_back(range);
            continue;
        }
        for (auto [start, end] : *existing)
            rest.push_back({.start = start, .end = end, .everything = true, .there = digests_});
    }
    if (in_place.size() > kMostInPlace) return {};
    own = std::move(rest);
    own.insert(own.end(), zeroes.begin(), zeroes.end());
    return in_place;
}

bool Precopy::send_family_first(std::vector<PageRange>& own, const Ranges& in_place) {
    if (stage_ != Stage::idle || has_rounds_ || !expect_.family || rounds_ > 0) return false;
    rounds_++;
    auto rest = own;
    auto first = take_parts(rest, without(in_place, without(in_place, expect_.family.rooms)));
    auto source = PageSource::open(HomeTid(expect_.pid.value), first);
    if (!source) return false;
    source_ = std::move(*source);
    own = std::move(rest);
    stage_ = Stage::sending;
    return true;
}

// All of them are read, because the destination must get zeroes where the process has no page any more.
void Precopy::compare_held(std::vector<PageRange>& own) const {
    auto held = united({}, held_);
    take_parts(own, held);
    for (auto [start, end] : held) own.push_back({.start = start, .end = end, .everything = true, .there = digests_});
}

}  // namespace omx
