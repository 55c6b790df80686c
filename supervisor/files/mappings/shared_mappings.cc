// Files that guests have mapped shared while they are away (shared_files.h): when one is taken in, when its changes are
// told, when it is over.
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/dump/mapping_locks.h"
#include "loader/dump/original_files.h"
#include "loader/os/local_files.h"
#include "protocol/base/kernel_abi.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/files/mappings/remap.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/open_files/file_holders.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

// /dev/zero. Mapped shared it is new memory, for the process and those that it will fork.
void DeputyMappings::answer_with_zeroes(Thread& t, bool writable) {
    Bytes attachment;
    Writer w(attachment);
    if (t.call.active()->call.guest[3] & MAP_SHARED) codec::put(w, FileKey{}, SharedGrant{.writable = writable});
    reply(t, {0, 0}, View(attachment));
}

// Its mmap has been tried, and succeeds. What is told meanwhile must not be missing in the content.
void DeputyMappings::share_file(Thread& t, UniqueFd file) {
    bool writable = SharedFiles::may_write(file.get());
    if (writable) kept_.outdate_copies_of(file.get());
    auto shared = shared_.share(t.process->pid, std::move(file), file_server_.next_handle(), setup_.node_features);
    if (!shared) return reply(t, {0, kComeHome}, std::as_bytes(std::span(shared.error().what)));
    auto kept_until_granted = shared_.await(**shared);
    if (auto exclusive = shared_.make_exclusive(**shared); !exclusive)
        return reply(t, {0, kComeHome}, std::as_bytes(std::span(exclusive.error().what)));
    tell_shared();
    auto [key, grant] = shared_.grant(**shared, writable);
    Bytes attachment;
    Writer w(attachment);
    codec::put(w, key, grant);
    reply(t, {0, 0}, View(attachment));
    SharedFiles::granted(**shared);
    watch_shared();
}

bool DeputyMappings::watch_copy(const Process& p, const FileKey& key) {
    return kept_.watch({p.pid, p.calls}, key, file_server_.named_files().at(key.handle).fd.get());
}

std::string DeputyMappings::why_not_exclusive(const Process& p, int file) const {
    return shared_.why_not_exclusive(file, p.pid, p.departure->company->all);
}

// Those of a process that is about to leave home, as if it had mapped them on the node.
Status DeputyMappings::share_files(Process& p) {
    auto& d = *p.departure;
    for (auto& g : d.capture.image.regions) {
        auto* key = g.kind == RegionKind::shared_file ? &d.capture.image.files[static_cast<size_t>(g.file)] : nullptr;
        if (key && key->handle && !watch_copy(p, *key)) return fail("a file that it maps shared cannot be watched");
    }
    for (auto& c : d.capture.common) {
        auto f = OMX_VALUE(shared_.share(p.pid, std::move(c.file), file_server_.next_handle(), setup_.node_features));
        d.shared.push_back(shared_.await(*f));
        d.capture.image.files[c.index] = {.handle = f->handle, .device = f->device, .inode = f->inode};
        watch_shared();
    }
    return {};
}

bool DeputyMappings::remap_closed_files(Process& p) {
    auto& d = *p.departure;
    auto& lead = *p.threads.at(HomeTid(p.pid.value));
    for (size_t i = 0; i < d.shared.size() && d.company->all.size() == 1; i++) {
        auto& f = *d.shared[i];
        if (f.awaited > 1 || has_descriptor_of(lead.tid, f.fd.get()) || try_lease(f.fd.get(), F_WRLCK) != EAGAIN) continue;
        auto file = remap_through_new_file(injector_, lead, d.capture.common[i].index, f.fd.get());
        if (!file) return false;
        if (*file) (void)SharedFiles::replace_descriptor(f, std::move(*file));  // Else it gets no lease, and stays.
    }
    return true;
}

Status DeputyMappings::send_arrival(Process& p, View image) {
    auto& d = *p.departure;
    for (auto& f : d.shared) OMX_TRY(shared_.make_exclusive(*f, d.company->all));
    d.state.advance(MigrationPhase::mapping);
    // Even if it is zero, because the node may remember another process of this number.
    link_.send(FrameType::used, 0, UsedFrame{p.pid, p.remote_cpu.total().value_or(CpuTimeUsed())});
    tell_shared();
    ArrivalFrame arrival{.pid = p.pid, .monotonic = d.monotonic, .shared = {}, .in_place = d.in_place, .image = image};
    for (size_t i = 0; i < d.shared.size(); i++)
        arrival.shared.push_back(shared_.grant(*d.shared[i], d.capture.common[i].writable));
    link_.send(FrameType::arrival, 0, arrival);
    file_server_.note_image_sent(p.pid);
    p.has_stub = false;
    for (auto& f : d.shared) SharedFiles::granted(*f);
    return {};
}

static bool takes_open_file_lock(const HomeCall& call) {
    auto command = static_cast<int>(call.guest[1]);
    if (call.nr == SYS_flock) return !(command & LOCK_UN);
    return call.nr == SYS_fcntl && (command == F_OFD_SETLK || command == F_OFD_SETLKW);
}

std::string_view DeputyMappings::why_only_at_home(const Thread& t, const HomeCall& call) {
    auto is_on_node = [&](int number, bool is_passed) {
        auto file = borrow_descriptor(t, number);
        struct stat facts{};
        if (!file) return file.error().code == EPERM && !shared_.empty();
        if (!cached_stat(file->get(), facts)) return false;
        if (is_passed) shared_.note_passed(facts);
        return shared_.find(facts.st_dev, facts.st_ino) != nullptr;
    };
    if (std::ranges::count_if(call.passed, [&](int number) { return is_on_node(number, true); }))
        return "it sends a descriptor of a file that is mapped shared";
    if (takes_open_file_lock(call)) {
        struct stat facts{};
        bool is_known = cached_stat(fmt::format("/proc/{}/fd/{}", t.tid.value, static_cast<int>(call.guest[0])), facts);
        if (is_known && !kept_.path_of(t.process->pid, facts.st_dev, facts.st_ino).empty()) return kMapsLockedFile;
    }
    constexpr std::array kLeaseCommands{F_SETLEASE, F_GETLEASE, F_SETOWN, F_GETOWN, F_SETOWN_EX, F_GETOWN_EX, F_SETSIG};
    bool uses_lease = call.nr == SYS_fcntl && std::ranges::count(kLeaseCommands, static_cast<int>(call.guest[1]));
    if (uses_lease && !shared_.empty() && is_on_node(static_cast<int>(call.guest[0]), false))
        return "omxsup has a lease on that file while it is mapped shared";
    return {};
}

void DeputyMappings::follow_open(Thread& t) {
    auto& call = t.call.active()->call;
    if (call.nr != SYS_open && call.nr != SYS_openat && call.nr != SYS_openat2 && call.nr != SYS_creat) return;
    auto& result = t.process->slots->slot(t.slot).ops[t.call.active()->guest_op].result;
    if (result == -EWOULDBLOCK) {
        shared_.recall_wanted(link_);
        for (auto& copy : kept_.copies()) copy.is_stale();
        if (FileLease::last_break() >= t.call.active()->since) result = -EINTR, t.call.interrupt(abi::kErestartNoIntr);
    }
    auto flags = call.nr == SYS_open ? call.guest[1] : call.nr == SYS_openat ? call.guest[2] : uint64_t{O_RDWR};
    bool is_new = (flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL);
    if (result < 0 || !(flags & O_ACCMODE) || is_new) return;
    auto file = borrow_descriptor(t, static_cast<int>(result));
    if (file && (fcntl(file->get(), F_GETFL) & O_ACCMODE)) file_server_.note_writer(file->get());
    if (!file && file.error().code == kServed && is_open_for_writing(t.tid, static_cast<int>(result)))
        file_server_.note_writer(path_of_descriptor(t.tid, static_cast<int>(result)).get());
}

void DeputyMappings::watch_shared() {
    shared_.report_events(loop_, [this] { shared_.on_events(link_), tell_shared(); });
}

// Ahead of everything from which a guest may learn that something has happened here.
void DeputyMappings::tell_shared() {
    if (!shared_.empty() && session_.is_up()) shared_.tell(link_);
}

void DeputyMappings::on_shared(const SharedFrame& news) {
    if (auto done = shared_.on_changes(news); !done) session_.link_lost(done.error());
}

void DeputyMappings::on_shared_done(const SharedDone& done) { shared_.on_done(done); }

// Of the calling guest's mappings the node knows: it says which file, or 0 for several.
void DeputyMappings::sync_shared(Thread&, const CallHead& head, const CallOrigin& from) {
    answer_without_deputy(head, from, {.result = shared_.sync(head.args[3], static_cast<int>(head.args[2]))});
}

void DeputyMappings::join(MigrationRegistry& registry) {
    registry.add({
        .quiesce = [this](Process& p, const MigrationState& state) {
            return state.kind() == MigrationKind::outgoing ? share_files(p) : Status();
        },
        .forget = [](Process& p, ProgramEnd) { p.steering.with_sharers_until = 0; }});
}

}  // namespace omx
