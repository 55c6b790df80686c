// Home's side of the pre-copy of a process that comes home (remote/migration/precopy.cc is the node's).
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/base/present.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/checkpoints/families/inherited_pages.h"
#include "supervisor/checkpoints/guard/protections.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

namespace {
// A room, or a rest of its process's memory. See start_clone, whose patience has an end.
bool is_more_than_deputy(const MapsEntry& e) {
    bool deputys = is_in_deputy_area({e.start, e.end});
    return !deputys && e.path != "[stack]" && !e.is_vdso() && !e.is_kernels_data();
}

bool is_room(const MapsEntry& e) {
    return is_more_than_deputy(e) && !e.shared && e.inode == 0 && e.prot == (PROT_READ | PROT_WRITE);
}

std::vector<SlotOp> unmapping_all_but(const Ranges& wanted, const std::vector<MapsEntry>& maps) {
    Ranges all;
    for (auto& e : maps)
        if (is_more_than_deputy(e)) append(all, {e.start, e.end});
    std::vector<SlotOp> ops;
    for (auto [start, end] : without(all, wanted)) ops.push_back(op(SYS_munmap, {start, end - start}));
    return ops;
}

bool has_mapped(HomePid pid, const std::vector<Room>& rooms) {
    std::vector<Room> mapped;
    for (auto& e : maps_of(pid))
        if (is_room(e)) mapped.push_back({{e.start, e.end}, false});
    return std::ranges::all_of(rooms, [&](auto& room) { return lie_in(mapped, {&room.range, 1}); });
}
}  // namespace

// Its guest still runs on the node, which wants to send what big memory it has. The deputy makes room for it when it
// has nothing else to do.
void IncomingMigration::on_expect(const ExpectFrame& expect) {
    auto p = table_.process(expect.pid);
    if (!p || !p->state.is_remote() || p->homecoming || p->state.has_outdated_guest())
        return link_.send(FrameType::expected, 0, ExpectedFrame{expect.pid, false});
    auto answer = [this, pid = expect.pid](bool are_ready) {
        link_.send(FrameType::expected, 0, ExpectedFrame{pid, are_ready});
    };
    p->coming_ahead = std::make_unique<ComingAhead>(ArrivingRooms(expect, true, answer));
    p->state.ask(Next::watch_errands);
}

// Release 0.4 asks for this answer at the end of its rounds.
void IncomingMigration::on_to_come(const ToComeFrame& frame) {
    const auto* p = table_.process(frame.pid);
    bool are_ready = p && p->coming_ahead && p->coming_ahead->rooms.are_ready_for() && !p->state.is_return_called_off();
    link_.send(FrameType::expected, 0, ExpectedFrame{frame.pid, are_ready});
}

// In every turn of the loop. True: there is more to do at once.
bool IncomingMigration::offer_pages() {
    for (auto pid : std::exchange(offering_, {}))
        if (auto* p = table_.process(pid); p && session_.is_up() && offer_some(*p)) offering_.push_back(pid);
    return !offering_.empty();
}

// True: there is more. Without a pre-copy the node hears of the deputy's pages in the downtime.
bool IncomingMigration::offer_some(Process& p) {
    if (!p.homecoming) {
        if (!p.coming_ahead || p.coming_ahead->rooms.stage() != ArrivingRooms::Stage::offering) return false;
        if (p.state.is_return_called_off()) p.coming_ahead->rooms.refuse();
        return p.coming_ahead->rooms.send_digests(link_);
    }
    auto& h = *p.homecoming;
    if (!h.offer || h.state.phase() != MigrationPhase::transferring) return false;
    if (h.offer->send_some(link_)) return true;
    h.offer.reset();
    link_.send(FrameType::ready, 0, ReadyFrame{p.pid, h.whole});
    return false;
}

// A deputy's main thread is idle, and what was there before is gone.
void IncomingMigration::make_rooms(Thread& t) {
    auto& p = *t.process;
    if (!p.coming_ahead || !p.coming_ahead->rooms.are_awaiting_calls() || !session_.is_up()) return;
    auto& rooms = p.coming_ahead->rooms;
    if (rooms.stage() == ArrivingRooms::Stage::wanted) {
        bool knows_families = setup_.node_features.has(Feature::families);
        auto calls = rooms.map(knows_families ? inherited_.staging_for(p.pid, rooms.all()) : Staging());
        auto ops = unmapping_all_but({}, maps_of(p.pid));
        std::ranges::copy(slot_ops(calls), std::back_inserter(ops));
        if (ops.size() > OMX_MAX_OWN_OPS) return rooms.refuse();
        if (!ops.empty()) return injector_.post_ours(t, ops);
    }
    if (p.state.is_return_called_off() || !has_mapped(p.pid, rooms.unstaged())) return rooms.refuse();
    rooms.offer(t.tid);
    offering_.push_back(p.pid);
}

void IncomingMigration::on_pages_ahead(const PagesFrame& pages) {
    auto* p = table_.process(pages.pid);
    if (!p || p->homecoming || !p->coming_ahead || !p->coming_ahead->rooms.are_ready_for() || pages.data.empty())
        return;
    auto& ahead = *p->coming_ahead;
    AddressRange range{pages.address, pages.address + pages.data.size()};
    if (!ahead.rooms.are_ready_for({&range, 1}))
        return session_.link_lost({"the node sent memory ahead that it didn't announce"});
    ahead.bytes += pages.data.size();
    if (!ahead.trouble.empty()) return;
    ProcessMemory memory(ending_thread(*p).tid);  // Its main thread may have ended.
    if (!ahead.budget.allows(p->pid, pages.data.size()))
        ahead.trouble = kNoMemoryLeft;
    else if (!ahead.rooms.write(pages, [&](uint64_t at, View data) { return memory.fill(GuestAddr(at), data); }))
        ahead.trouble = "its memory can't be written";
}

// Rooms in which nothing has come go, and their regions are mapped as all others are. Who was made just when his
// parent's deputy mapped some may have copies of them.
Result<Unstaging> IncomingMigration::plan_rooms(Process& p, const std::vector<MapsEntry>& maps) {
    auto& h = *p.homecoming;
    auto ahead = std::move(p.coming_ahead);
    p.still_watched.reset();
    if (!h.in_place.empty() && !ahead->trouble.empty()) return fail(std::string(ahead->trouble));
    // What may be outdated is compared afterwards: with the checkpoint, or by the node, which does that only for big
    // regions.
    Ranges compared;
    const auto& regions = present(h.image).regions;
    if (auto* guest = h.is_recovery ? protections_.find(p.pid) : nullptr; guest && guest->pages)
        compared = guest->pages->ranges();
    if (!h.is_recovery && !h.borrowed)
        for (auto& room : rooms_in(regions)) compared.push_back(room.range);
    auto unstaged = h.in_place;
    auto staged =
        unstaged.empty() ? inherited_.restore(p.pid, regions, compared) : ahead->rooms.unstage(regions, unstaged);
    if (staged) plan_ops(h, unmapping_all_but(unstaged, maps));
    return staged;
}

}  // namespace omx
