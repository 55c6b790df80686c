#include "loader/pages/precopy.h"
#include "loader/image/image_check.h"
#include "loader/os/page_scan.h"
#include "loader/pages/family.h"
#include "loader/pages/send_pages.h"
#include "loader/pages/write_tracker.h"
#include "loader/procfs/smaps.h"
#include "loader/os/task_status.h"
#include <algorithm>
#include <charconv>
#include <fcntl.h>
#include <filesystem>
#include <fstream>
#include <linux/userfaultfd.h>
#include <sys/mman.h>

namespace omx {
namespace {

constexpr uint64_t kWorthIt = 8 << 20, kBigMapping = 1 << 20;      // bytes of pages that are there
constexpr uint64_t kLittle = 4 << 20;              // takes some milliseconds
constexpr int kMostRounds = 8;
constexpr uint64_t kWorthMapping = 256 << 10;      // a hole: less is filled with zeroes
constexpr uint64_t kThere = PageScan::kPresent | PageScan::kSwapped;

// A disk writes into its memory by itself. "flags:	0140002", in octal.
bool reads_past_page_tables(HomePid pid) {
    std::error_code gone;
    for (auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/fdinfo", pid.value), gone)) {
        std::ifstream file(entry.path());
        for (std::string name, value; file >> name >> value;)
            if (name == "flags:") {
                unsigned flags = 0;
                std::from_chars(value.data(), value.data() + value.size(), flags, 8);
                if (flags & O_DIRECT) return true;
                break;
            }
    }
    return static_cast<bool>(gone);
}

bool may_have_room(const MapsEntry& e) {
    constexpr uint32_t kOthers = trait::locked | trait::locked_on_fault | trait::grows_down | trait::sealed | trait::guard |
                                 trait::watched;
    bool anonymous = !e.shared && e.inode == 0 && (e.path.empty() || e.path == "[heap]" || e.path.starts_with("[anon:"));
    return anonymous && e.prot != 0 && !(e.traits & kOthers) && e.end - e.start >= kBigMapping;
}

uint64_t anonymous_bytes(HomePid pid) { return TaskStatus(pid).number("RssAnon").value_or(0) << 10; }

// A mapping may have grown since its room was chosen. Tracking a part would split it, and its next mremap would fail.
bool watches(HomePid pid, int userfault, const std::vector<Room>& rooms) {
    if (!enable_write_tracking(userfault)) return false;
    auto mappings = maps_of(pid);
    return std::ranges::all_of(rooms, [&](const Room& room) {
        auto range = room.range;
        for (auto& e : mappings)
            if (e.start < range.end && e.end > range.start) range = {std::min(e.start, range.start), std::max(e.end, range.end)};
        return track_writes(userfault, range);
    });
}

}  // namespace

std::vector<Room> rooms_for(HomePid pid, size_t most) {
    if (anonymous_bytes(pid) < kWorthIt) return {};
    auto process = ProcDir::open(pid);
    auto pagemap = process ? process->open_file("pagemap", O_RDONLY) : std::unexpected(process.error());
    auto maps = pagemap ? read_smaps(*process) : std::unexpected(pagemap.error());
    if (!maps) return {};
    std::vector<Room> rooms;
    uint64_t all = 0;
    for (auto& e : *maps) {
        if (!may_have_room(e) || rooms.size() == most) continue;
        if (!rooms.empty() && e.start < rooms.back().range.end) continue;      // it runs, and joins mappings while we read of them
        auto there = pages_in(pagemap->get(), {e.start, e.end});
        if (!there) return {};
        if (bytes_of(*there) < kBigMapping) continue;
        all += bytes_of(*there);
        rooms.push_back({{e.start, e.end}, (e.traits & trait::no_reserve) != 0});
    }
    if (all < kWorthIt) rooms.clear();
    return rooms;
}

std::vector<Room> rooms_in(std::span<const Region> regions) {
    std::vector<Room> rooms;
    for (auto& g : regions)
        if (g.kind == RegionKind::anonymous && g.end - g.start >= kBigMapping) rooms.push_back({{g.start, g.end}, false});
    return rooms;
}

bool lie_in(std::span<const Room> rooms, std::span<const AddressRange> pieces) {
    return std::ranges::all_of(pieces, [&](const AddressRange& piece) {
        auto at = piece.start;
        for (auto& [range, no_reserve] : rooms)
            if (range.start <= at && at < piece.end) at = std::max(at, range.end);
        return at >= piece.end;
    });
}

OtherSide OtherSide::of(HomePid pid, bool knows_families) {
    OtherSide other{rooms_for(pid, knows_families ? kMostRoomsWithFamily : kMostRooms)};
    if (knows_families) other.family = family_of(pid, other.rooms);
    size_t others = 0;
    std::erase_if(other.rooms, [&](auto& room) { return !overlaps(other.family.rooms, room.range) && ++others > kMostRooms; });
    return other;
}

void OtherSide::holds(const HeldFrame& frame) {
    AddressRange pages{frame.address, frame.address + frame.digests.size() * kPage};
    if (frame.seed != seed || pages.start >= pages.end || !lie_in(rooms, {&pages, 1})) return;
    if (!digests) digests = std::make_shared<PageDigests>(family ? family.seed : seed);
    for (size_t i = 0; i < frame.digests.size(); i++) digests->there(pages.start + i * kPage) = frame.digests[i];
    append(held, pages);
}

// All of them are read: where it has no page any more, the other side is to have zeroes.
void OtherSide::compare_held(std::vector<PageRange>& own) const {
    if (held.empty()) return;
    auto there = united({}, held);
    for (auto r : std::exchange(own, {}))
        for (auto [start, end] : without({{r.start, r.end}}, there)) r.start = start, r.end = end, own.push_back(r);
    for (auto [start, end] : there) own.push_back({.start = start, .end = end, .everything = true, .there = digests});
}

Precopy::Precopy(HomePid pid, UniqueFd pagemap, OtherSide other)
    : pid_(pid), pagemap_(std::move(pagemap)), digests_(std::move(other.digests)), rooms_(std::move(other.rooms)),
      sent_(united({}, std::move(other.held))), made_(sent_), family_rooms_(std::move(other.family.rooms)) {
    for (auto& room : rooms_)
        if (overlaps(sent_, room.range) || overlaps(family_rooms_, room.range)) maybe_staged_.push_back(room.range);
}

Result<Precopy> Precopy::stop_and_copy(HomePid pid, OtherSide other) {
    auto process = ProcDir::open(pid);
    if (!process) return std::unexpected(process.error());
    auto pagemap = process->open_file("pagemap", O_RDONLY);
    if (!pagemap) return std::unexpected(pagemap.error());
    return Precopy(pid, std::move(*pagemap), std::move(other));
}

Result<Precopy> Precopy::begin(HomePid pid, UniqueFd userfault, OtherSide other) {
    if (reads_past_page_tables(pid) || !watches(pid, userfault.get(), other.rooms)) userfault.reset();
    if (!userfault && !other.digests) other.digests = std::make_shared<PageDigests>(other.seed);
    auto precopy = stop_and_copy(pid, std::move(other));
    if (precopy) precopy->userfault_ = std::move(userfault), precopy->has_rounds_ = true;
    return precopy;
}

Result<Ranges> Precopy::written(uint64_t flags) const {
    Ranges found;
    for (auto& room : rooms_) {
        PageScan scan{.flags = flags, .start = room.range.start, .end = room.range.end,
                      .all_of = rounds_ ? PageScan::kWritten : 0, .any_of = kThere};
        if (!scan.all(pagemap_.get(), found)) return fail_errno("page map");
    }
    return found;
}

Result<Ranges> Precopy::all_pages() const {
    Ranges all;
    for (auto& room : rooms_) {
        auto pages = pages_in(pagemap_.get(), room.range);
        if (!pages) return pages;
        for (auto& r : *pages) append(all, r);
    }
    return all;
}

// Frames of other kinds overtake pages: so whatever says that these are there is said when all have left.
Precopy::Next Precopy::send_some(Link& link) {
    constexpr size_t kQueued = 4 << 20;
    if (!round_) {
        if (link.queued_bytes() > 0) return Next::when_link_takes_more;
        auto pages = !has_rounds_ ? Ranges() : userfault_ ? next_round() : next_round_of_digests();
        if (!pages || pages->empty()) return Next::done;
        // Where the other side holds most of it, the time that this takes says nothing of the link.
        if (++rounds_ == 1) kept_ = KeptPages(bytes_of(*pages) / 2 * 3, bytes_of(sent_) > bytes_of(*pages) / 2 ? 2 : 8);
        sent_ = united(sent_, *pages);
        round_pages_ = std::move(*pages), reached_ = read_ = 0, next_look_ = kLittle;
        if (!open_round()) return Next::done;
    }
    if (link.queued_bytes() >= kQueued) return Next::when_link_takes_more;
    if (userfault_ && read_ >= next_look_ && round_->is_between_reads() && !leave_out_rewritten()) return Next::done;
    round_->show([this](auto run) { has_read(run); });
    auto sent = omx::send_some(*round_, pid_, link, FrameType::pages_ahead);
    if (!sent) return missed_some_ = true, Next::done; // what it has given back meanwhile is no error
    bytes_ += sent->bytes;
    if (sent->last) round_.reset();
    if (sent->last && userfault_) digests_.reset();
    return link.queued_bytes() < kQueued ? Next::at_once : Next::when_link_takes_more;
}

bool Precopy::open_round() {
    std::vector<PageRange> pages;
    for (auto& r : round_pages_) pages.push_back({.start = r.start, .end = r.end, .everything = true, .of_file = rounds_ > 1, .there = digests_});
    auto source = PageSource::open(HomeTid(pid_.value), std::move(pages));
    if (source) round_ = std::make_unique<PageSource>(std::move(*source));
    else give_up();
    return source.has_value();
}

// They would be sent in vain, as nearly all of a simulation's. Nothing is lost by that: they count as written until they are protected anew.
bool Precopy::leave_out_rewritten() {
    next_look_ = 2 * read_;                            // a look takes 5 ms for each GiB
    auto again = written(0);
    if (!again) return true;
    round_pages_ = without(round_pages_, *again, {reached_, UINT64_MAX});
    return open_round();
}

// Rounds of digests read everything each time.
void Precopy::has_read(PageSource::Run run) {
    reached_ = run.address + run.bytes.size(), read_ += run.bytes.size();
    if (rounds_ > 1 && !userfault_) return;
    append(made_, {run.address, reached_});
    if (rounds_ == 1) run.trim();
    if (!overlaps(family_rooms_, {run.address, reached_})) kept_.add(run.address, run.bytes);
}

// Another round, of so many bytes.
bool Precopy::pays(uint64_t bytes) const {
    return bytes > kLittle && (!last_bytes_ || bytes < last_bytes_ / 4 * 3) && rounds_ < kMostRounds && !missed_some_;
}

// None: that's enough.
Result<Ranges> Precopy::next_round() {
    auto left = written(0);
    if (!left) return left;
    auto bytes = bytes_of(*left);
    if (!pays(bytes)) return Ranges();
    auto pages = written(PageScan::kProtect);
    missed_some_ = !pages || reads_past_page_tables(pid_);     // and was at it, perhaps, when they were protected
    last_bytes_ = bytes;
    return pages;
}

// How much a round has is known only behind it: the next is taken to be like the last.
Result<Ranges> Precopy::next_round_of_digests() {
    auto bytes = bytes_ - std::exchange(bytes_before_round_, bytes_);
    if (missed_some_ || (rounds_ > 0 && !pays(bytes))) return Ranges();
    last_bytes_ = bytes;
    return all_pages();
}

// Not if that is more than it has: what has only been read is one and the same page of zeroes.
Ranges Precopy::to_come() const {
    auto left = userfault_ ? written(0) : all_pages();
    if (missed_some_ || !left || (has_rounds_ && !userfault_)) return {};
    auto pages = without(*left, united({}, made_));
    if (pages.size() > kMostInPlace) pages.resize(kMostInPlace);
    return bytes_of(pages) > kLittle && bytes_of(pages) <= anonymous_bytes(pid_) + kLittle ? pages : Ranges();
}

// Whatever has become of the mappings that were there: this one can be made of its rooms, and has zeroes where it has no page.
bool Precopy::fits_its_rooms(const PageRange& r, std::span<const Region> regions) const {
    auto g = std::ranges::lower_bound(regions, r.start, {}, &Region::start);
    if (r.everything || g == regions.end() || g->start != r.start || g->kind != RegionKind::anonymous) return false;
    auto first = std::ranges::upper_bound(rooms_, r.start, {}, [](auto& room) { return room.range.end; });
    auto last = std::find_if(first, rooms_.end(), [&](auto& room) { return room.range.start >= r.end; });
    auto is_alike = [&](auto& room) { return room.no_reserve == ((g->traits & trait::no_reserve) != 0); };
    return first != last && std::all_of(first, last, is_alike) && !(g->traits & trait::grows_down);
}

// A staged room cannot be joined with other memory, so a mapping can use one only if it begins there and overlaps no other room.
bool Precopy::can_be_unstaged(const PageRange& r) const {
    if (!overlaps(maybe_staged_, {r.start, r.end})) return true;
    auto first = std::ranges::upper_bound(rooms_, r.start, {}, [](auto& room) { return room.range.end; });
    return first->range.start <= r.start && (first + 1 == rooms_.end() || first[1].range.start >= r.end);
}

bool Precopy::send_family_first(std::vector<PageRange>& own, const Ranges& in_place) {
    if (has_rounds_ || family_rooms_.empty() || rounds_++ > 0) return false;
    auto elsewhere = without({{0, UINT64_MAX}}, family_rooms_), common = without(in_place, elsewhere);
    std::vector<PageRange> first, rest;
    for (auto r : own) {
        AddressRange whole{r.start, r.end};
        auto inside = without(common, {}, whole);
        for (auto [start, end] : inside) r.start = start, r.end = end, first.push_back(r);
        for (auto [start, end] : without({whole}, inside)) r.start = start, r.end = end, rest.push_back(r);
    }
    auto source = PageSource::open(HomeTid(pid_.value), std::move(first));
    if (source) round_ = std::make_unique<PageSource>(std::move(*source)), own = std::move(rest);
    return source.has_value();
}

void Precopy::unwatch_family() const {
    for (auto [start, end] : family_rooms_)
        if (uffdio_range range{.start = start, .len = end - start}; userfault_) ioctl(userfault_.get(), UFFDIO_UNREGISTER, &range);
}

// Of what a room and a mapping have in `common`. What was sent and isn't `there` any more is mapped anew, or made zeroes.
void Precopy::note_in_place(AddressRange common, const Ranges& there, Ranges& in_place, std::vector<PageRange>& zeroes) const {
    for (auto& given_back : without(sent_, there, common)) {
        if (given_back.end - given_back.start < kWorthMapping) {
            zeroes.push_back({.start = given_back.start, .end = given_back.end, .everything = true, .of_file = true});
            continue;
        }
        if (common.start < given_back.start) in_place.push_back({common.start, given_back.start});
        common.start = given_back.end;
    }
    if (common.start < common.end) in_place.push_back(common);
}

Result<Ranges> Precopy::settle(std::vector<PageRange>& own, std::span<const AddressRange> watched, std::span<const Region> regions) const {
    if (missed_some_) return Ranges();
    Ranges in_place;
    std::vector<PageRange> zeroes, rest;
    for (auto r : own) {
        bool is_unchanged = userfault_ ? std::ranges::binary_search(watched, r.start, {}, &AddressRange::start) : fits_its_rooms(r, regions);
        if (!is_unchanged || !can_be_unstaged(r)) {
            rest.push_back(r);
            continue;
        }
        auto there = pages_in(pagemap_.get(), {r.start, r.end});
        if (!there) return std::unexpected(there.error());
        for (auto& [room, no_reserve] : rooms_) {
            AddressRange common{std::max(r.start, room.start), std::min(r.end, room.end)};
            if (common.start >= common.end) continue;
            if (userfault_) r.written_only = r.of_file = true;     // a page of zeroes may have been another when it was sent
            note_in_place(common, *there, in_place, zeroes);
        }
        if (userfault_ || !digests_) rest.push_back(r);
        else for (auto [start, end] : *there) rest.push_back({.start = start, .end = end, .everything = true, .there = digests_});
    }
    if (in_place.size() > kMostInPlace) return Ranges();
    own = std::move(rest);
    own.insert(own.end(), zeroes.begin(), zeroes.end());
    return in_place;
}

}  // namespace omx
