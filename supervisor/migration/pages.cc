// The contents of the memory of a process that comes home (incoming_migration.cc). We write them as a debugger does; but if there is much,
// its deputy reads them itself, from a pipe (protocol/transport/page_intake.h).
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/dump/common_files.h"
#include "protocol/transport/page_intake.h"
#include "remote/process/guest_process_memory.h"
#include "supervisor/migration/deferred_work.h"
#include "supervisor/migration/incoming_migration.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/node_session.h"
#include "supervisor/session/old_copies.h"

namespace omx {

namespace {
constexpr int64_t kSecond = 1'000'000'000, kLongestHold = 60 * kSecond;
using Ops = std::vector<SlotOp>;
}  // namespace

// Which ascend: a run of pages may go over several that lie side by side.
bool lies_in_memory(const std::vector<Region>& regions, uint64_t at, uint64_t end) {
    if (end < at) return false;
    auto g = std::ranges::upper_bound(regions, at, {}, &Region::end);
    for (; at < end; at = g++->end)
        if (g == regions.end() || g->start > at || g->kind == RegionKind::vdso) return false;
    return true;
}

// The last of its leading thread's errands. Of a vfork's child we have to see what comes (note_pages).
void IncomingMigration::plan_intake(Process& p) {
    auto& h = *p.homecoming;
    if (h.borrowed || h.is_recovery || !may_have_many_pages(*h.image)) return;
    auto& lead = *table_.thread(h.lead);
    h.work.push_back([&lead] {
        int none[2] = {-1, -1};
        return Ops{op(SYS_pipe2, {own_data(lead, none, sizeof none), O_CLOEXEC | O_NONBLOCK}, OMX_OP_MAY_FAIL)};
    });
    h.work.push_back([this, &p, &h, &lead] {
        int ends[2];
        std::memcpy(ends, in_slot(lead, own_place(lead), sizeof ends), sizeof ends);
        if (ends[0] < 0) return Ops{};
        h.own_descriptor = ends[0];
        auto reading = borrow_descriptor(lead, ends[0]), writing = borrow_descriptor(lead, ends[1]);
        auto reads = [this, &p](uint64_t address, size_t bytes) { return reads_pages(p, address, bytes); };
        auto write = [&h](uint64_t address, View data) { return h.fill(address, data); };
        if (reading && writing)
            h.intake = std::make_shared<PageIntake>(std::move(*reading), std::move(*writing), PageIntake::Process{reads, write});
        return Ops{op(SYS_close, {static_cast<uint64_t>(ends[1])})};
    });
    // Whatever is wrong with a frame, on_pages says so.
    link_.receive_in_place(FrameType::pages, PagesFrame::kHeadBytes, [this](uint64_t, View head, size_t bytes) -> Link::Where {
        auto pages = PagesFrame::decode_head(head, bytes);
        auto whose = pages ? table_.process(pages->pid) : nullptr;
        if (!whose || !whose->homecoming || whose->kill_sent) return {};
        auto& its = *whose->homecoming;
        auto at = pages->address;
        if (its.state.phase() != MigrationPhase::transferring || its.filler || !its.intake || !its.intake->is_open()) return {};
        if (!lies_in_memory(its.image->regions, at, at + bytes) || touches(its.shared, at, bytes) || its.served.touches(at, bytes)) return {};
        if (!its.budget.allows(whose->pid, bytes)) return {};
        its.bytes += bytes;
        its.intake->go_to(at);
        return {.intake = its.intake};
    });
}

// If it takes too long, or is stopped for a signal, it reports later (collect_at_home).
bool IncomingMigration::reads_pages(Process& p, uint64_t address, size_t bytes) {
    auto& h = *p.homecoming;
    auto lead = table_.thread(h.lead);
    if (h.state.phase() != MigrationPhase::transferring || !lead || !lead->call.is_idle()) return false;
    auto [start, length] = PageIntake::pages_of(address, bytes);
    injector_.post_ours(*lead, {op(SYS_madvise, {start, length, PageIntake::kPopulate}),
                 op(SYS_read, {static_cast<uint64_t>(h.own_descriptor), address, bytes})}, false);
    if (!injector_.wait_inline(*lead, std::chrono::microseconds(PageIntake::kPatience).count())) return false;
    lead->call.finish();
    lead->call.end_errand();
    return true;
}

void IncomingMigration::on_pages(const PagesFrame& pages) {
    auto p = table_.process(pages.pid);
    if (!p || !p->homecoming || !p->homecoming->image || p->homecoming->state.phase() != MigrationPhase::transferring || p->kill_sent || p->guest_gone) return;
    auto& h = *p->homecoming;
    if (h.filler) return session_.link_lost({"the node sent memory home before it was asked for"});
    if (!pages.data.empty()) {
        if (!lies_in_memory(h.image->regions, pages.address, pages.address + pages.data.size()))
            return session_.link_lost({"the node sent memory home that the process doesn't have"});
        h.bytes += pages.data.size();
        if (!h.budget.allows(p->pid, pages.data.size()) && h.may_stay()) return cannot_come_home(*p, kNoMemoryLeft);
        if (!h.fill(pages.address, pages.data)) return cannot_come_home(*p, "its memory can't be written");
        if (h.borrowed) note_pages(*h.borrowed, pages);
    }
    if (!pages.last) return;
    if (auto intake = std::move(h.intake); intake && !intake->is_whole()) return cannot_come_home(*p, "its memory can't be written");
    h.all_here = true;
    if (!p->held.empty()) return old_copies_.send_kill(*p);                    // see brings_shared_memory
    go_on_when_due(*p);
}

// Others will go on with it, and it comes with this one alone. Who is killed meanwhile stands at its exit, where it still has
// its memory, until all of it is there.
bool brings_shared_memory(const DeputyProcess& p) {
    if (!p.homecoming || p.homecoming->state.phase() != MigrationPhase::transferring || p.homecoming->all_here) return false;
    if (p.homecoming->is_relay() || p.homecoming->is_checkpoint()) return false;            // nothing comes here, and it shares with nobody
    return std::ranges::any_of(p.homecoming->image->regions, [](auto& g) {
        return g.kind == RegionKind::shared_anonymous;
    });
}

// Others have memory, or a file, that it has mapped shared: until they are here, to the last thread, it can't leave again.
bool IncomingMigration::others_bring_shared_memory(HomePid pid) const {
    std::vector<const Homecoming*> coming;
    for (auto& [other, p] : table_.processes())
        if (other != pid && p->is_leaving_its_node()) coming.push_back(p->homecoming.get());
    if (coming.empty()) return false;
    auto mappings = shared_mappings_of({pid});
    auto has = [&](const FileKey& key) {
        FileId id{key.device, key.inode};
        struct stat st;
        auto memory = key.device == 0 ? shared_memory_.find(key.inode) : shared_memory_.end();
        if (memory != shared_memory_.end() && fstat(memory->second.fd.get(), &st) == 0) id = {st.st_dev, st.st_ino};
        return std::ranges::any_of(mappings[pid], [&](auto& m) { return m.written && m.id == id; });
    };
    return std::ranges::any_of(coming, [&](auto h) { return !h->image || std::ranges::any_of(h->image->files, has); });
}

// True: not yet; see collect_at_home.
bool IncomingMigration::fills_served_pages(Process& p) {
    auto& h = *p.homecoming;
    auto lead = table_.thread(h.lead);
    if (h.served.is_empty()) return false;
    if (!lead || !lead->call.is_idle()) return true;
    auto copied = h.served.awaits_copies() ? errand_done(*lead) : Status();
    auto ops = copied ? h.served.next_operations(std::bind_front(&Homecoming::write, &h)) : std::unexpected(copied.error());
    if (!ops) return cannot_come_home(p, fmt::format("a file that it maps cannot be read any more: {}", ops.error().what)), true;
    if (!ops->empty()) injector_.post_ours(*lead, *ops);
    return !ops->empty();
}

// Before the program goes on, here or there: the number is its to use. True: not yet; see collect_at_home.
bool IncomingMigration::closes_own_descriptor(Process& p) {
    auto& h = *p.homecoming;
    auto lead = table_.thread(h.lead);
    if (!lead || lead->call.has_ended() || h.own_descriptor < 0) return false;
    if (lead->call.is_idle())
        injector_.post_ours(*lead, {op(SYS_close, {static_cast<uint64_t>(std::exchange(h.own_descriptor, -1))})});
    return true;
}

// The node's clock may have run a little faster than ours since the job began, and no clock goes back, the coarse ones
// included, which are some milliseconds behind.
void IncomingMigration::go_on_when_due(Process& p) {
    if (fills_served_pages(p) || closes_own_descriptor(p)) return;
    timespec shown{};
    clock_gettime(CLOCK_MONOTONIC_COARSE, &shown);
    int64_t early = p.homecoming->monotonic - (shown.tv_sec * kSecond + shown.tv_nsec);
    if (early <= 0 || early > kLongestHold) return memory_is_whole(p);
    if (!due_.ring_in(std::chrono::nanoseconds(early))) return memory_is_whole(p);
    early_.push_back(p.pid);
}

void IncomingMigration::go_on_who_is_due() {
    for (auto pid : std::exchange(early_, {}))
        if (auto p = table_.process(pid); p && p->homecoming && p->homecoming->all_here && !p->kill_sent)
            if (p->homecoming->state.phase() == MigrationPhase::transferring) go_on_when_due(*p);
}

bool Homecoming::fill(uint64_t address, View data) {
    return served.fill(address, data, std::bind_front(&Homecoming::write, this));
}

bool Homecoming::write(uint64_t address, View data) const {
    return fill_parts(shared, address, data, write_shared, [&](uint64_t at, View own) {
        ProcessMemory its;                                         // the faster way, where the process may write itself
        its.through(lead);
        auto n = its.write(GuestAddr(at), own);
        auto rest = own.subspan(n);
        return rest.empty() || pwrite(memory.get(), rest.data(), rest.size(), static_cast<off_t>(at + n)) == std::ssize(rest);
    });
}

}  // namespace omx
