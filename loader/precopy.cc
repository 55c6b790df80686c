#include "loader/precopy.h"
#include "loader/page_digests.h"
#include "loader/page_scan.h"
#include "loader/send_pages.h"
#include "loader/smaps.h"
#include "loader/task_status.h"
#include <algorithm>
#include <charconv>
#include <fcntl.h>
#include <filesystem>
#include <fstream>
#include <linux/userfaultfd.h>
#include <sys/mman.h>

namespace omx {
namespace {

using Ranges = std::vector<AddressRange>;          // ascending, apart

constexpr uint64_t kWorthIt = 8 << 20, kBigMapping = 1 << 20;      // bytes of pages that are there
constexpr uint64_t kLittle = 4 << 20;              // takes some milliseconds
constexpr int kMostRounds = 8;
constexpr uint64_t kWorthMapping = 256 << 10;      // a hole: less is filled with zeroes
// What linux/userfaultfd.h of Debian 12 lacks. 6.7: writers needn't wait for us.
constexpr uint64_t kWritersGoOn = 1 << 15;
constexpr uint64_t kThere = PageScan::kPresent | PageScan::kSwapped;

uint64_t bytes_of(const Ranges& ranges) {
    uint64_t bytes = 0;
    for (auto& r : ranges) bytes += r.end - r.start;
    return bytes;
}

Ranges united(const Ranges& a, const Ranges& b) {
    Ranges all, out;
    std::ranges::merge(a, b, std::back_inserter(all), {}, &AddressRange::start, &AddressRange::start);
    for (auto& r : all) {
        if (!out.empty() && r.start <= out.back().end) out.back().end = std::max(out.back().end, r.end);
        else out.push_back(r);
    }
    return out;
}

// The part of `a` that is within `r` and not in `b`.
Ranges without(const Ranges& a, const Ranges& b, AddressRange r) {
    Ranges out;
    auto in_b = b.begin();
    auto first = std::ranges::upper_bound(a, r.start, {}, &AddressRange::end);
    for (; first != a.end() && first->start < r.end; ++first) {
        uint64_t at = std::max(first->start, r.start), end = std::min(first->end, r.end);
        for (; at < end; at = in_b->end) {
            while (in_b != b.end() && in_b->end <= at) ++in_b;
            uint64_t until = in_b == b.end() ? end : std::min(end, in_b->start);
            if (at < until) out.push_back({at, until});
            if (until == end) break;
        }
    }
    return out;
}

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

bool watches(int userfault, const std::vector<Room>& rooms) {
    uffdio_api api{.api = UFFD_API, .features = kWritersGoOn, .ioctls = 0};
    return ioctl(userfault, UFFDIO_API, &api) == 0 && std::ranges::all_of(rooms, [&](auto& room) {
        uffdio_register watch{.range = {.start = room.range.start, .len = room.range.end - room.range.start},
                              .mode = UFFDIO_REGISTER_MODE_WP, .ioctls = 0};
        return ioctl(userfault, UFFDIO_REGISTER, &watch) == 0;
    });
}

}  // namespace

std::vector<Room> rooms_for(HomePid pid) {
    constexpr uint64_t kKib = 1024;
    if (TaskStatus(pid).number("RssAnon").value_or(0) * kKib < kWorthIt) return {};
    auto process = ProcDir::open(pid);
    auto pagemap = process ? process->open_file("pagemap", O_RDONLY) : std::unexpected(process.error());
    auto maps = pagemap ? read_smaps(*process) : std::unexpected(pagemap.error());
    if (!maps) return {};
    std::vector<Room> rooms;
    uint64_t all = 0;
    for (auto& e : *maps) {
        if (!may_have_room(e) || rooms.size() == kMostRooms) continue;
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

bool lie_in(std::span<const Room> rooms, std::span<const AddressRange> pieces) {
    return std::ranges::all_of(pieces, [&](const AddressRange& piece) {
        auto at = piece.start;
        for (auto& [range, no_reserve] : rooms)
            if (range.start <= at && at < piece.end) at = std::max(at, range.end);
        return at >= piece.end;
    });
}

Result<Precopy> Precopy::begin(HomePid pid, UniqueFd userfault, std::vector<Room> rooms) {
    auto process = ProcDir::open(pid);
    if (!process) return std::unexpected(process.error());
    auto pagemap = process->open_file("pagemap", O_RDONLY);
    if (!pagemap) return std::unexpected(pagemap.error());
    if (reads_past_page_tables(pid) || !watches(userfault.get(), rooms)) userfault.reset();
    Precopy precopy(pid, std::move(userfault), std::move(*pagemap), std::move(rooms));
    if (!precopy.userfault_) precopy.digests_ = std::make_shared<PageDigests>();
    return precopy;
}

Result<std::vector<AddressRange>> Precopy::written(uint64_t flags) const {
    Ranges found;
    for (auto& room : rooms_) {
        PageScan scan{.flags = flags, .start = room.range.start, .end = room.range.end,
                      .all_of = rounds_ ? PageScan::kWritten : 0, .any_of = kThere};
        if (!scan.all(pagemap_.get(), found)) return fail_errno("page map");
    }
    return found;
}

// Frames of other kinds overtake pages: so whatever says that these are there is said when all have left.
Precopy::Next Precopy::send_some(Link& link) {
    constexpr size_t kQueued = 4 << 20;
    if (!round_) {
        if (link.queued_bytes() > 0) return Next::when_link_takes_more;
        auto pages = digests_ ? next_round_of_digests() : next_round();
        if (!pages || pages->empty()) return Next::done;
        auto source = PageSource::open(HomeTid(pid_.value), std::move(*pages));
        if (!source) return missed_some_ = true, Next::done;
        round_ = std::make_unique<PageSource>(std::move(*source));
    }
    if (link.queued_bytes() >= kQueued) return Next::when_link_takes_more;
    auto sent = omx::send_some(*round_, pid_, link, FrameType::pages_ahead);
    if (!sent) return missed_some_ = true, Next::done; // what it has given back meanwhile is no error
    bytes_ += sent->bytes;
    if (sent->last) round_.reset();
    return link.queued_bytes() < kQueued ? Next::at_once : Next::when_link_takes_more;
}

// Another round, of so many bytes.
bool Precopy::pays(uint64_t bytes) const {
    return bytes > kLittle && (!last_bytes_ || bytes < last_bytes_ / 4 * 3) && rounds_ < kMostRounds && !missed_some_;
}

// None: that's enough.
Result<std::vector<PageRange>> Precopy::next_round() {
    auto left = written(0);
    if (!left) return std::unexpected(left.error());
    auto bytes = bytes_of(*left);
    if (!pays(bytes)) return std::vector<PageRange>();
    auto pages = written(PageScan::kProtect);
    if (!pages) return missed_some_ = true, std::unexpected(pages.error());
    missed_some_ = reads_past_page_tables(pid_);               // and was at it, perhaps, when they were protected
    last_bytes_ = bytes, sent_ = united(sent_, *pages);
    std::vector<PageRange> round;
    for (auto& r : *pages) round.push_back({.start = r.start, .end = r.end, .everything = true, .of_file = rounds_ > 0});
    rounds_++;
    return round;
}

// How much a round has is known only behind it: the next is taken to be like the last.
Result<std::vector<PageRange>> Precopy::next_round_of_digests() {
    std::vector<PageRange> round;
    auto bytes = bytes_ - std::exchange(bytes_before_round_, bytes_);
    if (missed_some_ || (rounds_ > 0 && !pays(bytes))) return round;
    last_bytes_ = bytes, rounds_++;
    Ranges all;
    for (auto& room : rooms_) {
        auto pages = pages_in(pagemap_.get(), room.range);
        if (!pages) return std::unexpected(pages.error());
        std::ranges::copy(*pages, std::back_inserter(all));
    }
    sent_ = united(sent_, all);
    for (auto& r : all) round.push_back({.start = r.start, .end = r.end, .everything = true, .there = digests_});
    return round;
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

Result<std::vector<AddressRange>> Precopy::settle(std::vector<PageRange>& own, std::span<const AddressRange> watched,
                                                  std::span<const Region> regions) const {
    if (missed_some_) return Ranges();
    Ranges in_place;
    std::vector<PageRange> zeroes, rest;
    for (auto r : own) {
        if (!(digests_ ? fits_its_rooms(r, regions) : std::ranges::binary_search(watched, r.start, {}, &AddressRange::start))) {
            rest.push_back(r);
            continue;
        }
        auto there = pages_in(pagemap_.get(), {r.start, r.end});
        if (!there) return std::unexpected(there.error());
        for (auto& [room, no_reserve] : rooms_) {
            AddressRange common{std::max(r.start, room.start), std::min(r.end, room.end)};
            if (common.start >= common.end) continue;
            r.written_only = r.of_file = true;                 // a page of zeroes may have been another when it was sent
            note_in_place(common, *there, in_place, zeroes);
        }
        if (!digests_) rest.push_back(r);
        else for (auto [start, end] : *there) rest.push_back({.start = start, .end = end, .everything = true, .there = digests_});
    }
    if (in_place.size() > kMostInPlace) return Ranges();
    own = std::move(rest);
    own.insert(own.end(), zeroes.begin(), zeroes.end());
    return in_place;
}

}  // namespace omx
