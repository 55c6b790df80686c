// Memory that comes here while its process still runs where it comes from (loader/pages/precopy.h). A stub makes the rooms that are expected
// to be filled, before it has a plan (loader/stub/stub.c); the plan leaves them where they are.
#include <sys/mman.h>

#include "remote/checkpoints/families/families.h"
#include "remote/lifecycle/restorer.h"
#include "remote/migration/migration_destination.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

// In place of its plan, which it asks for anew then.
void MigrationDestination::give_rooms(Process& p, uint64_t notification) {
    static_assert(sizeof(MemoryCall) == sizeof(omx_stub_call));
    auto calls = families_.calls_for_rooms(p);
    calls.emplace_back();
    auto list = std::as_bytes(std::span(calls));
    UniqueFd file(memfd_create("rooms", MFD_CLOEXEC));
    bool given = list.size() <= OMX_STUB_CALLS_BYTES && write(file.get(), list.data(), list.size()) == std::ssize(list) &&
                 p.listener->install(notification, file.get(), kPlanFd);
    if (!given) return p.wants_plan = notification, p.rooms->filler.reset(), rooms_decided(p, false);
    p.rooms->given = true;
    be_first_to_die(p.pid, true);
    p.listener->answer(notification, OMX_ROOMS_FIRST);
}

// What this node has kept of it goes into them first.
void MigrationDestination::rooms_decided(Process& p, bool there) {
    auto& rooms = *p.rooms;
    if (!there) return rooms.tell(false);
    rooms.filler->put_back(keeper_.take(p.pid));
    families_.offer_pages(p);
    filling_.push_back(p.pid);
}

void MigrationDestination::on_to_come(const ToComeFrame& frame) {
    auto p = guests_.process(frame.pid);
    auto answer = [this, pid = frame.pid] { link_.send(FrameType::expected, 0, ExpectedFrame{pid, has_rooms_for(pid, {})}); };
    if (!has_rooms_for(frame.pid, frame.pages) || !p->rooms->filler || p->rooms->decided) return answer();
    p->rooms->filler->make(frame.pages);
    p->rooms->decided = answer;
    filling_.push_back(p->pid);
}

// In every turn of the loop. True: there is more to do at once.
bool MigrationDestination::fill_rooms() {
    bool more = false;
    std::erase_if(filling_, [&](HomePid pid) {
        auto p = guests_.process(pid);
        if (!p || p->killed || !p->rooms || !p->rooms->filler) return true;
        auto& rooms = *p->rooms;
        if (rooms.filler->step(HomeTid(pid.value))) return more = true, false;
        rooms.tell(true);
        return true;
    });
    return more;
}

bool MigrationDestination::has_rooms_for(HomePid pid, std::span<const AddressRange> pieces) {
    auto p = guests_.process(pid);
    return p && p->rooms && p->rooms->there && lie_in(p->rooms->rooms, pieces);
}

void MigrationDestination::on_pages_ahead(const PagesFrame& pages) {
    auto p = guests_.process(pages.pid);
    if (!p || p->killed || !p->awaited || (pages.data.empty() && !has_rooms_for(p->pid, {}))) return;
    AddressRange range{pages.address, pages.address + pages.data.size()};
    if (!has_rooms_for(p->pid, {&range, 1}) || !families_.write_ahead(*p, pages)) refuse_awaited(p->pid);
}

// What has come of it is of no use: it goes on at home.
void MigrationDestination::refuse_awaited(HomePid pid) {
    if (auto p = guests_.process(pid)) p->awaited = false;         // home is told
    restorer_.image_failed(pid, "the node has no room for its memory (try again)");
}

}  // namespace omx
