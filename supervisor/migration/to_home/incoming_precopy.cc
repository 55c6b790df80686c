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
    p->coming_ahead = std::make_unique<ComingAhead>(expect.rooms, RoomFiller(expect, link_));
    p->state.ask(Next::watch_errands);
}

// What has been kept of it goes into them first.
void IncomingMigration::tell_rooms(Process& p, bool there) {
    auto& ahead = *p.coming_ahead;
    ahead.made = ahead.told = true, ahead.fills = there;
    if (!there) return link_.send(FrameType::expected, 0, ExpectedFrame{p.pid, false});
    ahead.filler.put_back(keeper_.take(p.pid));
    filling_.push_back(p.pid);
}

void IncomingMigration::on_to_come(const ToComeFrame& frame) {
    auto p = table_.process(frame.pid);
    auto ahead = p ? p->coming_ahead.get() : nullptr;
    if (!ahead || !ahead->there || !lie_in(ahead->rooms, frame.pages))
        return link_.send(FrameType::expected, 0, ExpectedFrame{frame.pid, false});
    ahead->filler.make(frame.pages);
    if (!std::exchange(ahead->fills, true)) filling_.push_back(p->pid);
}

// In every turn of the loop. True: there is more to do at once.
bool IncomingMigration::fill_rooms() {
    auto fills_ahead = [this](Process& p) {
        auto& ahead = *p.coming_ahead;
        if (!p.state.is_return_called_off() && ahead.filler.step(ending_thread(p).tid)) return true;
        ahead.fills = false, ahead.there |= !p.state.is_return_called_off();
        return link_.send(FrameType::expected, 0, ExpectedFrame{p.pid, !p.state.is_return_called_off()}), false;
    };
    auto fills_while_it_stands = [this](HomePid pid, Homecoming& h) {
        if (!h.filler || h.state.phase() != MigrationPhase::transferring) return false;
        if (h.filler->step(h.lead)) return true;
        h.filler.reset();
        return link_.send(FrameType::ready, 0, ReadyFrame{pid, h.whole}), false;
    };
    std::erase_if(filling_, [&](HomePid pid) {
        auto p = table_.process(pid);
        if (!p || !session_.is_up()) return true;
        if (p->homecoming) return !fills_while_it_stands(pid, *p->homecoming);
        return !p->coming_ahead || !p->coming_ahead->fills || !fills_ahead(*p);
    });
    return !filling_.empty();
}

// A deputy's main thread is idle, and what was there before is gone. Children of its process don't get these mappings.
void IncomingMigration::make_rooms(Thread& t) {
    auto& p = *t.process;
    auto& ahead = p.coming_ahead;
    if (!ahead || ahead->told || !session_.is_up()) return;
    if (!ahead->made && setup_.node_features.has(Feature::families))
        ahead->filler.offer(t.tid, inherited_.staging_for(p.pid, ahead->rooms));
    auto rooms = ahead->rooms;
    std::erase_if(rooms, [&](const Room& room) { return find_staged(ahead->filler.staging(), room.range); });
    if (!std::exchange(ahead->made, true)) {
        auto ops = unmapping_all_but({}, maps_of(p.pid));
        if (ops.size() + 2 * rooms.size() > OMX_MAX_OWN_OPS) return tell_rooms(p, false);
        for (auto& [range, no_reserve] : rooms) {
            uint64_t flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE | (no_reserve ? MAP_NORESERVE : 0);
            uint64_t bytes = range.end - range.start;
            ops.push_back(op(SYS_mmap, {range.start, bytes, PROT_READ | PROT_WRITE, flags, ~0ull, 0}));
            ops.push_back(op(SYS_madvise, {range.start, bytes, MADV_DONTFORK}));
        }
        if (!ops.empty()) return injector_.post_ours(t, ops);
    }
    tell_rooms(p, !p.state.is_return_called_off() && has_mapped(p.pid, rooms));
}

void IncomingMigration::on_pages_ahead(const PagesFrame& pages) {
    auto p = table_.process(pages.pid);
    if (!p || p->homecoming || !p->coming_ahead || !p->coming_ahead->there || pages.data.empty()) return;
    AddressRange range{pages.address, pages.address + pages.data.size()};
    if (!lie_in(p->coming_ahead->rooms, {&range, 1}))
        return session_.link_lost({"the node sent memory ahead that it didn't announce"});
    auto& ahead = *p->coming_ahead;
    ahead.bytes += pages.data.size();
    if (!ahead.trouble.empty()) return;
    ProcessMemory memory;
    memory.through(ending_thread(*p).tid);  // its main one may have ended
    if (!ahead.budget.allows(p->pid, pages.data.size()))
        ahead.trouble = kNoMemoryLeft;
    else if (!write_staged(ahead.filler.staging(), pages.address, pages.data,
                           [&](uint64_t at, View data) { return memory.fill(GuestAddr(at), data); }))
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
    auto staged = h.in_place.empty() ? inherited_.restore(p.pid, regions, compared)
                                     : unstage(ahead->filler.staging(), regions, h.in_place);
    if (!staged) return staged;
    auto unstaged = without(h.in_place, staged->regions);
    auto ops = unmapping_all_but(unstaged, maps);
    for (auto& piece : unstaged) ops.push_back(op(SYS_madvise, {piece.start, piece.end - piece.start, MADV_DOFORK}));
    plan_ops(h, std::move(ops));
    return staged;
}

}  // namespace omx
