// Guests' shared mappings of home's files (shared_copies.h): made here, told of ahead of everything that a guest says,
// and once in a while in between, for those at home who only read the file.
#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/dump/guest_capture.h"
#include "protocol/base/kernel_abi.h"
#include "remote/files/delegation/delegations.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_registry.h"

namespace omx {
namespace {

constexpr unsigned kSoonestMs = 1, kLatestMs = 8, kTicksToLookForDone = 16;

// Calls by which it could be seen that a file is still open for a mapping that is no more.
bool may_meet_lock_or_count(uint32_t nr) {
    switch (nr) {
        case SYS_close: case SYS_execve: case SYS_execveat: case SYS_fcntl: case SYS_flock: case SYS_umount2: case SYS_ftruncate:
            return true;
        default: return false;
    }
}

// Such a call neither reads a file's content nor tells anything to another process.
bool reveals_no_stores(uint32_t nr, const CallArgs& args) {
    switch (nr) {
        case SYS_stat: case SYS_lstat: case SYS_fstat: case SYS_newfstatat: case SYS_statx: case SYS_access: case SYS_faccessat:
        case SYS_faccessat2: case SYS_readlink: case SYS_getdents64: case SYS_getcwd: case SYS_lseek: case SYS_clone:
        case SYS_rt_sigaction: case SYS_rt_sigprocmask: case SYS_clock_gettime: case SYS_clock_nanosleep: case SYS_getrusage:
        case SYS_times: case SYS_getppid: case SYS_sched_getaffinity: case SYS_sysinfo: case SYS_wait4: case SYS_waitid:
        case SYS_poll: case SYS_ppoll: case SYS_select: case SYS_pselect6: case SYS_epoll_wait: case SYS_epoll_pwait:
            return true;
        case SYS_openat: return !(args[2] & (O_ACCMODE | O_CREAT | O_TRUNC));
        default: return false;
    }
}

}  // namespace

void GuestMappings::map_shared(Thread& t, const GuestCall& call, const FileKey& key, const SharedGrant& grant) {
    auto file = shared_copies_.take(key, grant);
    if (!file) return install_and_proceed(t.tid, call, std::unexpected(file.error()));
    auto& p = *t.process;
    // Its calls must come behind what it has written, which we tell.
    p.alone = false;
    t.maps_shared = key.handle;
    shared_copies_.when_filled(key.handle, [this, tid = t.tid, call, content = grant.writable ? (*file)->memfd : (*file)->reader] {
        auto thread = guests_.thread(tid);
        if (!thread || !thread->call.awaits(call.id)) return;
        tick_for_shared(kSoonestMs);
        if (!thread->process->homing) return install_and_proceed(tid, call, content);
        thread->maps_shared = 0;                             // it leaves with those who share with it now; this would be one more
        thread->call.end();
        thread->process->listener->answer(call.notification, -abi::kErestartNoIntr);
    });
}

// Ahead of a call, or of the news of an end.
void GuestMappings::tell_shared(uint32_t nr) {
    if (shared_copies_.empty()) return;
    shared_copies_.tell();
    if (may_meet_lock_or_count(nr)) look_for_done();
}

void GuestMappings::tell_stores(Process& p, uint32_t nr, const CallArgs& args) {
    if (shared_copies_.has_large() && !reveals_no_stores(nr, args) && !is_alone(p) && !tell_large()) {
        is_too_costly_ = true;
        tick_for_shared(kSoonestMs);
    }
    tell_shared(nr);
    tell_unmapped(&p);
}

bool GuestMappings::tell_large() {
    auto start = SyncBudget::Clock::now();
    shared_copies_.tell_large();
    return sync_budget_.spend(start, SyncBudget::Clock::now());
}

// It may have: its mmap has been let go on, and it hasn't been heard of since.
bool GuestMappings::may_be_mapping(const Process& p, uint64_t handle) {
    return std::ranges::any_of(p.threads, [&](pid_t tid) {
        return guests_.thread(HomeTid(tid))->maps_shared == handle;
    });
}

static bool has_mapped(const GuestProcess& p, const SharedCopies::File& f) {
    return std::ranges::any_of(maps_of(p.pid), [&](auto& e) {
        return is_shared_file(e) && e.inode == f.inode;
    });
}

void GuestMappings::look_for_done() {
    std::vector<uint64_t> done;
    for (auto& [handle, f] : shared_copies_.files()) {
        auto may_be_mapping_it = [&](auto& p) { return may_be_mapping(*p.second, handle); };
        auto has_mapped_it = [&](auto& p) { return has_mapped(*p.second, *f); };
        if (restorer_.is_to_be_mapped(handle) || std::ranges::any_of(guests_.processes(), may_be_mapping_it)) continue;
        // The kernel doesn't count the mappings of those who may only read.
        bool over = f->readable ? std::ranges::none_of(guests_.processes(), has_mapped_it)
                                : SharedCopies::sealed_off(*f);
        if (over) done.push_back(handle);
    }
    for (auto handle : done) shared_copies_.done(handle);
}

// It has ended. Who waits for that at home must find no trace of its mappings.
void GuestMappings::let_go_of_shared(Process& p) {
    if (shared_copies_.empty()) return;
    for (pid_t tid : p.threads) guests_.thread(HomeTid(tid))->maps_shared = 0;
    if (!p.alone || p.may_share) shared_copies_.tell_large();
    shared_copies_.tell();
    look_for_done();
}

// ---- at rest ----

void GuestMappings::tick_for_shared(unsigned ms) {
    shared_tick_ms_ = ms;
    shared_tick_.ring_in(std::chrono::milliseconds(ms));
}

// Somebody runs who may write to them.
void GuestMappings::look_at_shared() {
    if (!shared_copies_.empty() && !shared_tick_.is_set()) tick_for_shared(kSoonestMs);
}

// While all who could write are in calls at home there is nothing to look for: the next answer begins it again.
void GuestMappings::on_shared_tick() {
    if (shared_copies_.empty()) return;
    bool any = shared_copies_.tell();
    bool is_due = sync_budget_.is_due(SyncBudget::Clock::now());
    if (is_due) tell_large();
    std::vector<uint64_t> costly;
    if (std::exchange(is_too_costly_, false))
        for (auto& [handle, f] : shared_copies_.files())
            if (f->large) costly.push_back(handle);
    for (auto handle : costly) on_shared_over({handle, "it makes too many calls for a shared mapping of that size"});
    if (++shared_ticks_ % kTicksToLookForDone == 0) look_for_done();
    bool somebody_runs = std::ranges::any_of(guests_.processes(), [&](auto& p) {
        return !p.second->awaited && std::ranges::any_of(p.second->threads,
                                   [&](pid_t tid) { return !guests_.thread(HomeTid(tid))->call.is_pending(); });
    });
    if ((somebody_runs || !is_due) && !shared_copies_.empty()) tick_for_shared(any ? kSoonestMs : std::min(2 * shared_tick_ms_, kLatestMs));
}

// ---- what home says ----

void GuestMappings::on_shared(const SharedFrame& news) {
    if (auto done = shared_copies_.on_changes(news); !done) session_.link_ended(done.error());
}

void GuestMappings::on_messages(View body) {
    if (!codec::for_each<mapping::FromHome>(body, [this](const auto& message) { return take(message); }))
        session_.link_ended({"home sent a mapping frame that makes no sense", EPROTO});
}

// A file that is fetched in pieces is always mapped privately here.
bool GuestMappings::take(const mapping::Stale& stale) {
    auto is_stale = [&](const MapsEntry& e) {
        auto key = contents_.file_of(e.id());
        if (!key && !e.shared) key = lazy_files_.file_of(e.inode);
        return key && key->device == stale.device && key->inode == stale.inode && key->mtime_ns == stale.mtime_ns;
    };
    for (auto& [pid, p] : guests_.processes())
        if (p->stage == Process::Stage::running && !p->arrival && std::ranges::any_of(maps_of(pid), is_stale))
            source_.bring_home(*p, "a file that it has mapped has been changed", "mmap");
    return true;
}

void GuestMappings::on_shared_over(const SharedOver& over) {
    auto file = shared_copies_.find(over.handle);
    if (!file) return;
    for (auto& [pid, p] : guests_.processes()) {
        if (p->arrival) continue;                                  // home hasn't let it go yet, and won't
        if (p->stage == Process::Stage::starting) continue;        // Until its exec it has the worker's mappings.
        if (has_mapped(*p, *file) || may_be_mapping(*p, over.handle)) source_.bring_home(*p, over.reason, "mmap");
    }
    look_for_done();
}

// The file of home's for which this one stands. The others are memfds all, which an inode tells apart.
const FileKey* GuestMappings::file_of(FileId id) const {
    if (auto content = contents_.file_of(id)) return content;
    if (auto exported = delegations_.mapped_file(id)) return exported;
    if (auto shared = shared_copies_.of_inode(id.inode)) return &shared->key;
    return lazy_files_.file_of(id.inode);
}

// ---- msync ----

// Where the guest maps none of these files it is the node's kernel's alone. Else home does its part first.
void GuestMappings::sync_shared(Thread& t, uint64_t notification, const CallArgs& args) {
    auto is_synced = [&](auto& e) { return is_remote_memory(e) && e.start < args[0] + args[1] && args[0] < e.end; };
    if (t.process->memory.remote_file && std::ranges::any_of(maps_of(t.tid), is_synced))
        return forwarder_.go_home_for(t, notification, SYS_msync, args, "that memory has stayed at home");
    std::vector<uint64_t> handles;
    if (!shared_copies_.empty())
        for (auto& e : maps_of(t.tid))
            if (auto f = is_shared_file(e) ? shared_copies_.of_inode(e.inode) : nullptr;
                f && e.start < args[0] + args[1] && args[0] < e.end)
                handles.push_back(f->key.handle);
    if (handles.empty()) {
        t.process->listener->proceed(notification);
        return;
    }
    bool one = std::ranges::all_of(handles, [&](auto h) { return h == handles[0]; });
    forwarder_.forward(t, notification, SYS_msync, {args[0], args[1], args[2], one ? handles[0] : 0}, true);
}

void GuestMappings::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd end) {
        if (end == ProgramEnd::exit) let_go_of_shared(p);
    }});
}

}  // namespace omx
