// The contents of the memory of a process that comes home (incoming_migration.cc). We write them as a debugger does.
#include <unistd.h>

#include <algorithm>

#include "loader/dump/common_files.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

namespace {
constexpr int64_t kSecond = 1'000'000'000, kLongestHold = 60 * kSecond;
}  // namespace

// Which ascend: a run of pages may go over several that lie side by side.
bool lies_in_memory(const std::vector<Region>& regions, uint64_t at, uint64_t end) {
    if (end < at) return false;
    auto g = std::ranges::upper_bound(regions, at, {}, &Region::end);
    for (; at < end; at = g++->end)
        if (g == regions.end() || g->start > at || g->kind == RegionKind::vdso) return false;
    return true;
}

void IncomingMigration::on_pages(const PagesFrame& pages) {
    auto p = table_.process(pages.pid);
    if (!p || !p->homecoming || !p->homecoming->image || p->homecoming->state.phase() != MigrationPhase::transferring ||
        p->state.is_kill_sent() || p->state.is_guest_gone())
        return;
    auto& h = *p->homecoming;
    if (h.offer) return session_.link_lost({"the node sent memory home before it was asked for"});
    if (!pages.data.empty()) {
        if (!lies_in_memory(h.image->regions, pages.address, pages.address + pages.data.size()))
            return session_.link_lost({"the node sent memory home that the process doesn't have"});
        h.bytes += pages.data.size();
        if (!h.budget.allows(p->pid, pages.data.size()) && h.may_stay()) return cannot_come_home(*p, kNoMemoryLeft);
        if (!h.fill(pages.address, pages.data)) return cannot_come_home(*p, "its memory can't be written");
        if (h.borrowed) h.borrowed->pages->put(pages.address, h.borrowed->pages->digests_of(pages.data));
    }
    if (!pages.last) return;
    h.all_here = true;
    if (p->state.holds_threads()) return old_copies_.send_kill(*p);                    // see brings_shared_memory
    go_on_when_due(*p);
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

// The node's clock may have run a little faster than ours since the job began, and no clock goes back, the coarse ones
// included, which are some milliseconds behind.
void IncomingMigration::go_on_when_due(Process& p) {
    if (fills_served_pages(p)) return;
    timespec shown{};
    clock_gettime(CLOCK_MONOTONIC_COARSE, &shown);
    int64_t early = p.homecoming->monotonic - job_clocks().monotonic_ns - (shown.tv_sec * kSecond + shown.tv_nsec);
    if (early <= 0 || early > kLongestHold) return memory_is_whole(p);
    if (!due_.ring_in(std::chrono::nanoseconds(early))) return memory_is_whole(p);
    early_.push_back(p.pid);
}

void IncomingMigration::go_on_who_is_due() {
    for (auto pid : std::exchange(early_, {}))
        if (auto p = table_.process(pid); p && p->homecoming && p->homecoming->all_here && !p->state.is_kill_sent())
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
