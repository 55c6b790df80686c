#include "loader/pages/arriving_rooms.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/pages/shared_parts.h"
#include "protocol/recorder/precondition.h"

namespace omx {

std::vector<Room> ArrivingRooms::unstaged() const {
    auto rooms = all();
    std::erase_if(rooms, [this](const Room& room) { return find_staged(staging_, room.range); });
    return rooms;
}

std::vector<MemoryCall> ArrivingRooms::map(Staging staging) {
    OMX_EXPECT(stage_ == Stage::wanted, expect_.pid.value);
    stage_ = Stage::mapping;
    staging_ = std::move(staging);
    std::vector<MemoryCall> calls;
    for (auto [range, no_reserve] : unstaged()) {
        calls.push_back(map_room(range, no_reserve));
        if (may_fork_) calls.push_back({SYS_madvise, {range.start, range.end - range.start, MADV_DONTFORK}});
    }
    return calls;
}

void ArrivingRooms::offer(HomeTid tid, std::shared_ptr<PageDigests> known) {
    if (!OMX_EXPECT(stage_ == Stage::mapping, expect_.pid.value)) return;
    if (staging_.empty()) return decide(Stage::ready);
    stage_ = Stage::offering;
    offer_.emplace(expect_, tid, staging_, std::move(known));
}

bool ArrivingRooms::send_digests(Link& link) {
    if (offer_ && !offer_->send_some(link)) decide(Stage::ready);
    return offer_.has_value();
}

void ArrivingRooms::ask_to_wait(Link& link) const {
    link.send(FrameType::held, 0, HeldFrame{.pid = expect_.pid, .seed = expect_.seed});
}

void ArrivingRooms::decide(Stage outcome) {
    offer_.reset();
    stage_ = outcome;
    if (auto answer = std::exchange(answer_, {})) answer(outcome == Stage::ready);
}

void ArrivingRooms::stop_preparing() {
    answer_ = {};
    if (stage_ != Stage::ready) refuse();
}

bool ArrivingRooms::write(const PagesFrame& pages, const std::function<bool(uint64_t, View)>& write) const {
    auto write_staged = [&](const StagedRange& staged, uint64_t at, View part) {
        return write(staged.at + (at - staged.start), part);
    };
    return fill_parts(staging_, pages.address, pages.data, write_staged, write);
}

Result<Unstaging> ArrivingRooms::unstage(std::span<const Region> regions, Ranges& in_place) const {
    // On a node, only the stub of a family's member forks or has a staging area.
    if (!may_fork_ || in_place.empty()) return Unstaging();
    auto plan = OMX_VALUE(omx::unstage(staging_, regions, in_place));
    in_place = without(in_place, plan.regions);
    for (auto [start, end] : in_place) plan.calls.push_back({SYS_madvise, {start, end - start, MADV_DOFORK}});
    return plan;
}

}  // namespace omx
