// Who is about to leave sends what big memory he has while he still runs (loader/pages/precopy.h), and stands still for the rest only.
// Who comes home does the same (remote/migration/precopy.cc).
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/procfs/maps.h"
#include "loader/os/task_status.h"
#include "remote/process/guest_process_memory.h"
#include "supervisor/calls/interrupted_calls.h"
#include "supervisor/job.h"

namespace omx {

// The journey of which the node speaks, if that hasn't been called off. Else rooms that it has, which may be full by now, go.
Departure* Job::awaits_rooms(HomePid pid, bool node_has_some) {
    auto p = process(pid);
    if (came_home_.contains(pid)) return nullptr;
    if (p && p->departure) return p->departure->step == Departure::Step::expected ? p->departure.get() : nullptr;
    if (node_has_some && p && p->is_in_its_own_code() && !p->image_on_its_way) end_what_is_left(*p);
    if (node_has_some && !p) link_.send(FrameType::kill, 0, KillFrame{pid}), came_home_.insert(pid);
    return nullptr;
}

void Job::on_held(const HeldFrame& held) {
    if (auto d = awaits_rooms(held.pid, true); d && !d->expected_there) d->other.holds(held);
}

// The node has room for it. Only a thread of its own can make what watches its memory: at the next stop of the main one.
void Job::start_precopy(Process& p, bool stop_and_copy) {
    p.departure->has_rooms = true;
    if (stop_and_copy) return send_ahead(p, Precopy::stop_and_copy(p.pid, p.departure->other));
    auto lead = thread(HomeTid(p.pid.value));
    if (!lead || p.stopped || lead->long_write || lead->state != Thread::State::home || TaskStatus(p.pid).has_ended()) return;
    p.departure->precopy = Departure::Precopying::starts;
    lead->asleep = asleep(lead->tid);
    interrupt(*lead);
}

void Job::send_ahead(Process& p, Result<Precopy> watch) {
    if (!watch) return;
    p.departure->precopy = Departure::Precopying::goes_on;
    p.departure->watch = std::move(*watch);
    sending_.push_back(p.pid);
}

void Job::watch_memory(Thread& lead, int status) {
    auto& p = *lead.process;
    auto tid = lead.tid;
    auto& d = *p.departure;
    d.precopy = Departure::Precopying::no;
    UniqueFd userfault;
    auto instruction = tracee::syscall_instruction_in(tid);
    if (bool by_job_control = WSTOPSIG(status) != SIGTRAP; !by_job_control && instruction) {
        wait_on_at_home(lead);
        auto made = call_in_place(tid, *instruction, SYS_userfaultfd, {O_CLOEXEC | UFFD_USER_MODE_ONLY}, status);
        if (!made) return;
        if (*made >= 0) userfault = borrow_descriptor(lead, static_cast<int>(*made)).value_or(UniqueFd());
        if (*made >= 0 && !call_in_place(tid, *instruction, SYS_close, {static_cast<uint64_t>(*made)}, status)) return;
    }
    send_ahead(p, Precopy::begin(p.pid, std::move(userfault), d.other));
    stop_to_leave(p);
    on_event_stop(tid, status);
}

// In every turn of the loop. True: there is more to send at once.
bool Job::precopy(Process& p) {
    auto& d = *p.departure;
    auto next = d.watch->send_some(link_);
    d.bytes = d.watch->bytes();
    if (next != Precopy::Next::done) return next == Precopy::Next::at_once;
    auto to_come = d.watch->to_come();
    d.precopy = to_come.empty() ? Departure::Precopying::no : Departure::Precopying::waits_for_pages;
    if (!to_come.empty()) link_.send(FrameType::to_come, 0, ToComeFrame{p.pid, std::move(to_come)});
    stop_to_leave(p);
    return false;
}

// ---- the way home ----

// Its guest still runs on the node, which wants to send what big memory it has. The deputy makes room for it when it has nothing
// else to do.
void Job::on_expect(const ExpectFrame& expect) {
    auto p = process(expect.pid);
    if (!p || !p->away || p->homecoming || p->image_on_its_way)
        return link_.send(FrameType::expected, 0, ExpectedFrame{expect.pid, false});
    p->coming_ahead = std::make_unique<ComingAhead>(expect.rooms, RoomFiller(expect, link_));
    has_errands(p->pid);
}

// What has been kept of it goes into them first.
void Job::tell_rooms(Process& p, bool there) {
    auto& ahead = *p.coming_ahead;
    ahead.made = ahead.told = true, ahead.fills = there;
    if (!there) return link_.send(FrameType::expected, 0, ExpectedFrame{p.pid, false});
    ahead.filler.put_back(keeper_.take(p.pid));
    filling_.push_back(p.pid);
}

void Job::on_to_come(const ToComeFrame& frame) {
    auto p = process(frame.pid);
    auto ahead = p ? p->coming_ahead.get() : nullptr;
    if (!ahead || !ahead->there || !lie_in(ahead->rooms, frame.pages)) return link_.send(FrameType::expected, 0, ExpectedFrame{frame.pid, false});
    ahead->filler.make(frame.pages);
    if (!std::exchange(ahead->fills, true)) filling_.push_back(p->pid);
}

// In every turn of the loop. True: there is more to do at once.
bool Job::fill_rooms() {
    auto fills_ahead = [this](Process& p) {
        auto& ahead = *p.coming_ahead;
        if (!p.called_off && ahead.filler.step(ending_thread(p).tid)) return true;
        ahead.fills = false, ahead.there |= !p.called_off;
        return link_.send(FrameType::expected, 0, ExpectedFrame{p.pid, !p.called_off}), false;
    };
    auto fills_while_it_stands = [this](HomePid pid, Homecoming& h) {
        if (!h.filler || h.step != Homecoming::Step::filling) return false;
        if (h.filler->step(h.lead)) return true;
        h.filler.reset();
        return link_.send(FrameType::ready, 0, ReadyFrame{pid, h.whole}), false;
    };
    std::erase_if(filling_, [&](HomePid pid) {
        auto p = process(pid);
        if (!p || !link_up_) return true;
        if (p->homecoming) return !fills_while_it_stands(pid, *p->homecoming);
        return !p->coming_ahead || !p->coming_ahead->fills || !fills_ahead(*p);
    });
    return !filling_.empty();
}

namespace {
// A room, or a rest of its process's memory. See start_clone, whose patience has an end.
bool is_more_than_deputy(const MapsEntry& e) {
    bool deputys = e.start < OMX_BIG_BASE + OMX_BIG_SPAN && e.end > OMX_BLOB_BASE;
    return !deputys && e.path != "[stack]" && !e.is_vdso() && !e.is_kernels_data();
}

bool is_room(const MapsEntry& e) { return is_more_than_deputy(e) && !e.shared && e.inode == 0 && e.prot == (PROT_READ | PROT_WRITE); }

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

// A deputy's main thread is idle, and what was there before is gone. Children of its process don't get these mappings.
void Job::make_rooms(Thread& t) {
    auto& p = *t.process;
    auto& ahead = p.coming_ahead;
    if (!ahead || ahead->told || !link_up_) return;
    if (!std::exchange(ahead->made, true)) {
        auto ops = unmapping_all_but({}, maps_of(p.pid));
        if (ops.size() + 2 * ahead->rooms.size() > OMX_MAX_OWN_OPS) return tell_rooms(p, false);
        for (auto& [range, no_reserve] : ahead->rooms) {
            uint64_t flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE | (no_reserve ? MAP_NORESERVE : 0);
            uint64_t bytes = range.end - range.start;
            ops.push_back(op(SYS_mmap, {range.start, bytes, PROT_READ | PROT_WRITE, flags, ~0ull, 0}));
            ops.push_back(op(SYS_madvise, {range.start, bytes, MADV_DONTFORK}));
        }
        return post_ours(t, ops);
    }
    tell_rooms(p, !p.called_off && has_mapped(p.pid, ahead->rooms));
}

void Job::on_pages_ahead(const PagesFrame& pages) {
    auto p = process(pages.pid);
    if (!p || p->homecoming || !p->coming_ahead || !p->coming_ahead->there || pages.data.empty()) return;
    AddressRange range{pages.address, pages.address + pages.data.size()};
    if (!lie_in(p->coming_ahead->rooms, {&range, 1})) return link_lost({"the node sent memory ahead that it didn't announce"});
    auto& ahead = *p->coming_ahead;
    ahead.bytes += pages.data.size();
    if (!ahead.trouble.empty()) return;
    ProcessMemory memory;
    memory.through(ending_thread(*p).tid);                         // its main one may have ended
    if (!ahead.budget.allows(p->pid, pages.data.size())) ahead.trouble = kNoMemoryLeft;
    else if (!memory.fill(GuestAddr(pages.address), pages.data)) ahead.trouble = "its memory can't be written";
}

// Rooms in which nothing has come go, and their regions are mapped as all others are. Who was made just when his parent's deputy
// mapped some may have copies of them.
Status Job::plan_rooms(Process& p, const std::vector<MapsEntry>& maps) {
    auto& h = *p.homecoming;
    auto ahead = std::move(p.coming_ahead);
    p.still_watched.reset();
    if (!h.in_place.empty() && !ahead->trouble.empty()) return fail(std::string(ahead->trouble));
    auto ops = unmapping_all_but(h.in_place, maps);
    for (auto& piece : h.in_place) ops.push_back(op(SYS_madvise, {piece.start, piece.end - piece.start, MADV_DOFORK}));
    plan_ops(h, std::move(ops));
    return {};
}

}  // namespace omx
