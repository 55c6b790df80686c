#include "supervisor/migration/to_home/room_waits.h"

#include <algorithm>

namespace omx {
namespace {

// As MemoryBudget keeps while the pages come.
constexpr uint64_t kReserveBytes = 32 << 20;
constexpr uint64_t kAlwaysFitsBytes = 4 << 20;
constexpr std::chrono::milliseconds kTryEvery{100}, kAnnounceAfter{2000};

uint64_t bytes_to_come(const Homecoming& h) { return h.expected_bytes - std::min(h.expected_bytes, h.bytes); }

}  // namespace

bool home_has_room(HomePid pid, uint64_t bytes) {
    return bytes <= kAlwaysFitsBytes || memory_left(pid) >= bytes + kReserveBytes;
}

uint64_t awaited_bytes(const DeputyProcess& p) {
    const auto* h = p.homecoming.get();
    if (!h || h->goes_onward) return 0;
    return h->image && h->state.phase() == MigrationPhase::dumping && !h->may_stay() ? bytes_to_come(*h) : 0;
}

Result<bool> RoomWaits::admits(const DeputyProcess& p) {
    const auto& h = *p.homecoming;
    auto bytes = bytes_to_come(h);
    if (home_has_room(p.pid, bytes)) return true;
    if (h.may_stay() || h.dies.value) return fail(std::string(kNoMemoryLeft));
    // A checkpoint is all that is left of its process, so a recovery waits for as long as it takes.
    auto home = memory_status(p.pid);
    if (!h.is_recovery && bytes + kReserveBytes > home.total + home.free_swap)
        return fail(fmt::format("it needs {} MiB, and home has {} MiB in all", bytes >> 20, home.total >> 20));
    auto waited = Clock::now() - h.since;
    if (!h.is_recovery && waited > patience_)
        return fail(fmt::format("{}: it has waited {} s for {} MiB", kNoMemoryLeft, patience_.count(), bytes >> 20));
    auto& wait = waiting_.try_emplace(p.pid, retried_[p.pid]).first->second;
    if (wait.since != h.since) wait = {h.since};
    bool seeks_node = h.is_recovery && p.balanced && h.why_not_onward.empty();
    if (waited > kAnnounceAfter && !seeks_node && !std::exchange(wait.is_announced, true))
        hooks_.say(fmt::format("{} must come home ({}), and waits for {} MiB of memory there{}{}", p.program,
                               h.reason.text, bytes >> 20,
                               h.why_not_onward.empty() ? "" : "; it can't go to another node: ", h.why_not_onward));
    if (!next_try_.is_set()) next_try_.ring_in(kTryEvery);
    return false;
}

void RoomWaits::try_again() {
    retried_ = std::exchange(waiting_, {});
    for (const auto& [pid, wait] : std::map(retried_)) hooks_.try_again(pid);
}

}  // namespace omx
