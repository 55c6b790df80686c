#include "protocol/wire/frames.h"

#include <sys/wait.h>

namespace omx {
namespace {

constexpr uint64_t kWirePageBytes = 4096;

bool is_errno_or_zero(int32_t error) { return error >= 0 && error <= 4095; }

// Times are bounded, so that their sums cannot overflow. The bounds are 73 years, and the year 2116.
bool is_uptime(int64_t ns) { return ns >= -(int64_t{1} << 61) && ns <= int64_t{1} << 61; }
bool is_date(int64_t ns) { return ns >= -(int64_t{1} << 62) && ns <= int64_t{1} << 62; }

// They must be whole pages, ascend and not overlap.
bool are_page_ranges(const auto& ranges, size_t most) {
    uint64_t end = 0;
    for (const AddressRange& range : ranges) {
        if (range.start < end || range.start >= range.end || (range.start | range.end) % kWirePageBytes) return false;
        end = range.end;
    }
    return ranges.size() <= most;
}

}  // namespace

std::unexpected<Error> malformed_body(std::string_view signature) {
    auto type = signature.substr(0, signature.find_first_of(";]"));
    type.remove_prefix(type.find_last_of(": ") + 1);
    return std::unexpected(Error{fmt::format("the peer has sent a malformed {}", type), EPROTO});
}

bool SignalFrame::is_sound() const {
    return pid.value > 0 && tid.value >= 0 && info.si_signo >= 1 && info.si_signo <= 64;
}

bool GoneFrame::is_sound() const {
    return pid.value > 0 && (wait_status & ~0xffff) == 0 && (WIFEXITED(wait_status) || WIFSIGNALED(wait_status));
}

bool FileData::is_sound() const { return is_errno_or_zero(error) && offset <= INT64_MAX - kMaxFrameBytes; }

bool SharedFrame::is_sound() const {
    uint64_t end = 0;
    for (const auto& change : changes) {
        if (change.offset < end || change.data.empty()) return false;
        end = change.offset + change.data.size();
    }
    return end <= kMaxSharedBytes && bytes <= kMaxSharedBytes;
}

bool ExpectFrame::is_sound() const {
    constexpr size_t kMostFiles = 1 << 16;
    return pid.value > 0 && files.size() <= kMostFiles && are_page_ranges(family.rooms, rooms.size()) &&
           are_page_ranges(rooms | std::views::transform(&Room::range), family ? kMostRoomsWithFamily : kMostRooms);
}

bool HeldFrame::is_sound() const {
    constexpr size_t kMostDigests = 1 << 14;
    return pid.value > 0 && address % kWirePageBytes == 0 && digests.size() <= kMostDigests;
}

bool ToComeFrame::is_sound() const { return pid.value > 0 && are_page_ranges(pages, kMostInPlace); }

bool ArrivalFrame::is_sound() const {
    constexpr size_t kMostShared = 1 << 10;
    auto has_content = [](const Shared& each) {
        return each.grant.content.size() == (each.file.bytes > kMaxSharedBytes ? 0 : each.file.bytes);
    };
    return pid.value > 0 && is_uptime(monotonic) && shared.size() <= kMostShared &&
           std::ranges::all_of(shared, has_content) && are_page_ranges(in_place, kMostInPlace);
}

bool HomecomingFrame::is_sound() const {
    return pid.value > 0 && is_uptime(monotonic) && are_page_ranges(in_place, kMostInPlace);
}

bool ProcTold::is_sound() const { return is_errno_or_zero(error); }

bool ClockFrame::is_sound() const {
    return is_uptime(monotonic) && is_date(realtime) && is_date(tai) && is_uptime(boottime) && is_uptime(raw);
}

std::string job_has_ended_on(std::string_view node) { return fmt::format("the job has ended on {}", printable(node)); }

}  // namespace omx
