// The pre-copy of a process that comes to this node (loader/pages/arriving_rooms.h). Its stub maps the rooms before it
// has a plan (loader/stub/stub.c), and the plan leaves them where they are.
#include <sys/mman.h>

#include "remote/checkpoints/families/families.h"
#include "remote/lifecycle/restorer.h"
#include "remote/migration/migration_destination.h"

namespace omx {

// The stub asks for its plan. True: it has got the calls for its rooms instead, and asks again after them.
bool MigrationDestination::gives_rooms(Process& p, uint64_t notification, bool has_succeeded) {
    static_assert(sizeof(MemoryCall) == sizeof(omx_stub_call));
    if (!p.rooms || !p.rooms->are_awaiting_calls()) return false;
    if (p.rooms->stage() == ArrivingRooms::Stage::mapping && has_succeeded) {
        p.rooms->offer(HomeTid(p.pid.value), families_.take_digests(p.pid));
        offering_.push_back(p.pid);
        return false;
    }
    if (p.rooms->stage() == ArrivingRooms::Stage::wanted && p.awaited) {
        auto calls = families_.calls_for_rooms(p);
        calls.emplace_back();
        auto list = std::as_bytes(std::span(calls));
        UniqueFd file(memfd_create("rooms", MFD_CLOEXEC));
        if (list.size() <= OMX_STUB_CALLS_BYTES && write(file.get(), list.data(), list.size()) == std::ssize(list) &&
            p.listener->install(notification, file.get(), kPlanFd)) {
            p.wants_plan.reset();
            be_first_to_die(p.pid, true);
            p.listener->answer(notification, OMX_ROOMS_FIRST);
            return true;
        }
    }
    p.rooms->refuse();
    return false;
}

// Release 0.4 asks for this answer at the end of its rounds.
void MigrationDestination::on_to_come(const ToComeFrame& frame) {
    link_.send(FrameType::expected, 0, ExpectedFrame{frame.pid, has_rooms_for(frame.pid, {})});
}

// In every turn of the loop. True: there is more to do at once.
bool MigrationDestination::offer_pages() {
    for (auto pid : std::exchange(offering_, {}))
        if (auto* p = guests_.process(pid); p && !p->killed && p->rooms && p->rooms->send_digests(link_))
            offering_.push_back(pid);
    return !offering_.empty();
}

bool MigrationDestination::has_rooms_for(HomePid pid, std::span<const AddressRange> pieces) {
    const auto* p = guests_.process(pid);
    return p && p->rooms && p->rooms->are_ready_for(pieces);
}

void MigrationDestination::on_pages_ahead(const PagesFrame& pages) {
    auto* p = guests_.process(pages.pid);
    if (!p || p->killed || !p->awaited || (pages.data.empty() && !has_rooms_for(p->pid, {}))) return;
    AddressRange range{pages.address, pages.address + pages.data.size()};
    if (!has_rooms_for(p->pid, {&range, 1}) || !families_.write_ahead(*p, pages)) refuse_awaited(p->pid);
}

// The process goes on where it is.
void MigrationDestination::refuse_awaited(HomePid pid) {
    if (auto* p = guests_.process(pid)) p->awaited = false;  // Home is told.
    restorer_.image_failed(pid, "the node has no room for its memory (try again)");
}

}  // namespace omx
