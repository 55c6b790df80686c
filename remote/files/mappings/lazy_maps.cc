// mmap of big files: mapped as sparse memfds, whose holes are filled where the guest touches them. A thread that
// touches one waits in its fault (userfaultfd) until home has sent what belongs there; nobody else does. Threads so
// waiting are stopped and killed like all others.
//
// The userfaultfd must be made by a process of that memory, and nobody may touch the mapping before it is watched, or
// the hole would become zeroes for everybody. So the guest's mmap is not let go on: the thread is stopped in its place
// and makes a few calls for us, the mmap without any access among them. A forked child's memory is not watched any
// more: it makes its own at its first stop. (EVENT_FORK would need a privilege that nobody here has.)
//
// Only user code's accesses are so reported, the kernel's own fail with EFAULT. The worker's reads are looked at for
// that: see forward().
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>

#include "loader/dump/capture.h"
#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/lifecycle/restorer.h"
#include "remote/migration/migration_destination.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {


uint64_t page_up(uint64_t bytes) { return (bytes + 4095) & ~uint64_t{4095}; }

// What a program's loader maps (glibc's says so by a flag that means nothing to the kernel any more): other jobs will
// want it too, and the kernel may read a time-out or a lock in it, which must not fail.
bool is_program(const CallArgs& args) { return (args[2] & PROT_EXEC) || (args[3] & MAP_DENYWRITE); }

}  // namespace

bool GuestMappings::to_be_mapped_lazily(const Process& p, const CallArgs& args, const FileKey& key) {
    return !p.space->refused && !p.locks_future && may_be_lazy(key, is_program(args));
}

bool GuestMappings::may_be_lazy(const FileKey& key, bool program) {
    if (!setup_.userfaultfd || key.bytes <= setup_.lazy_above) return false;
    if (program && key.bytes <= Contents::kMaxFileBytes) return false;
    return !contents_.known(key);
}

// ---- the mapping ----

void GuestMappings::map_lazily(Thread& t, const GuestCall& call, const FileKey& key) {
    auto& p = *t.process;
    auto file = lazy_files_.open(key);
    t.call.end();
    if (!file) return forwarder_.lose(p, call.nr, call.args, file.error().what);
    t.lazy_mapping = {.args = call.args, .file = std::move(*file)};
    interrupt(t);
    p.listener->answer(call.notification, -abi::kErestartNoIntr);
}

// It is stopped behind its call, which has done nothing.
void GuestMappings::begin_lazy_mapping(Thread& t) {
    auto& p = *t.process;
    if (!injector_.begin_injecting(t)) return;
    p.space->keep_only_mapped(maps_of(t.tid));
    if (p.space->watching()) return make_lazy_mapping(t);
    inject(t, SYS_userfaultfd, {O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY}, [this](Thread& thread, int64_t number) {
        if (watch_faults(thread, static_cast<int>(number))) make_lazy_mapping(thread);
        else give_up_laziness(thread, {"no userfaultfd", 0});
    });
}

// Not shared: the kernel watches only shared mappings that may become writable. This one's file doesn't change, or home
// would not have let it away; and who makes it writable writes to his own copy.
void GuestMappings::make_lazy_mapping(Thread& t) {
    auto args = t.lazy_mapping->args;
    args[2] = PROT_NONE;
    args[3] = (args[3] & ~uint64_t{MAP_TYPE | MAP_POPULATE}) | MAP_PRIVATE;
    inject(t, SYS_mmap, args, [this](Thread& thread, int64_t at) {
        if (at < 0 && at > -4096) return lazy_mapping_failed(thread, 0, at);
        lazy_mapping_made(thread, static_cast<uint64_t>(at));
    });
}

void GuestMappings::lazy_mapping_made(Thread& t, uint64_t at) {
    auto& space = *t.process->space;
    auto& [args, file] = *t.lazy_mapping;
    if (auto watched = space.watch(at, at + page_up(args[1])); !watched) return give_up_laziness(t, watched.error());
    space.add(file);
    auto done = [this, at](Thread& thread) {
        thread.lazy_mapping.reset();
        injector_.end_injecting(thread, at);
    };
    if (args[2] == PROT_NONE) return done(t);
    inject(t, SYS_mprotect, {at, args[1], args[2]}, [this, at, done](Thread& thread, int64_t result) {
        if (result < 0) lazy_mapping_failed(thread, at, result);
        else done(thread);
    });
}

void GuestMappings::lazy_mapping_failed(Thread& t, uint64_t at, int64_t error) {
    auto fail = [this, error](Thread& thread) {
        thread.lazy_mapping.reset();
        injector_.end_injecting(thread, static_cast<uint64_t>(error));
    };
    if (!at) return fail(t);
    inject(t, SYS_munmap, {at, t.lazy_mapping->args[1]}, [fail](Thread& thread, int64_t) { fail(thread); });
}

// The guest calls again, and gets the whole file (if it isn't too big for that).
void GuestMappings::give_up_laziness(Thread& t, const Error& why) {
    OMX_DEBUG("{}: no lazy mappings: {}", t.tid.value, why.what);
    t.process->space->refused = true;
    t.lazy_mapping.reset();
    t.injected->regs.rip -= 2;
    injector_.end_injecting(t, SYS_mmap);
}

// ---- of a process that arrives ----

// Its memory is there, and nobody has touched it. It is watched before the first page comes.
void GuestMappings::watch_arrivals_files(Process& p) {
    auto& t = *guests_.thread(HomeTid(p.pid.value));
    InjectedCall call;
    if (!tracee::registers(t.tid, call.regs) || !tracee::set_signal_mask(t.tid, ~uint64_t{0})) return;     // killed
    call.regs.rip = p.system_call + abi::kSyscallBytes;
    t.injected = std::move(call);
    inject(t, SYS_userfaultfd, {O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY}, [this](Thread& thread, int64_t number) {
        auto& process = *thread.process;
        bool watched = watch_faults(thread, static_cast<int>(number));
        for (auto& region : process.arrival->lazy) {
            watched = watched && process.space->watch(region.start, region.end).has_value();
            process.space->add(region.file);
        }
        thread.injected.reset();
        if (!watched || !leave_call(thread)) return restorer_.image_failed(process.pid, "the big files that it maps can't be watched");
        link_.send(FrameType::ready, 0, ReadyFrame{process.pid, {}});
    });
}

// ---- faults ----

bool GuestMappings::watch_faults(Thread& t, int number) {
    auto& p = *t.process;
    if (number < 0) return false;
    auto taken = p.space->adopt(t.tid, number, loop_,
                                [this, space = std::weak_ptr(p.space)] { on_faults(space); });
    if (!taken) OMX_DEBUG("{}: {}", p.pid.value, taken.error().what);
    return taken.has_value();
}

void GuestMappings::on_faults(const std::weak_ptr<LazySpace>& watched) {
    auto space = watched.lock();
    if (!space) return;
    auto news = space->take_news();
    Process* owner = nullptr;
    for (auto& [pid, p] : guests_.processes())
        if (p->space == space && !p->killed && !p->threads.empty()) owner = p.get();
    if (!owner) return;                                                  // they are on their way out
    HomeTid through(*owner->threads.begin());
    owner->memory.through(through);
    for (uint64_t page : news.pages) fill_hole(*owner, page);
    if (news.unmapped) space->keep_only_mapped(maps_of(through));
}

void GuestMappings::fill_hole(Process& owner, uint64_t page) {
    auto& space = owner.space;
    auto hole = owner.memory.lazily_mapped(GuestAddr(page));
    if (!hole) return space->wake(page);                                 // no longer: another touch will show
    hole->file->want(hole->from, hole->from + 1, [this, page, watched = std::weak_ptr(space)](Status got) {
        auto there = watched.lock();
        if (!there) return;
        if (got) return there->wake(page);
        for (auto& [pid, p] : guests_.processes())
            if (p->space == there) forwarder_.lose(*p, SYS_mmap, {}, got.error().what);
    });
}

// ---- fork ----

// The child is at its first stop. False: it has nothing to be watched.
bool GuestMappings::watch_childs_mappings(Thread& child, const std::shared_ptr<LazySpace>& parents) {
    auto& p = *child.process;
    if (!parents->watching()) return false;
    for (auto& file : parents->files()) p.space->add(file);
    p.space->keep_only_mapped(maps_of(child.tid));
    if (!injector_.begin_injecting(child)) return true;
    auto stop_at = static_cast<uint64_t>(parents->number());             // its copy of the parent's
    inject(child, SYS_close, {stop_at}, [this](Thread& closed, int64_t) {
        if (closed.process->space->empty()) return injector_.end_injecting(closed, closed.injected->regs.rax);
        inject(closed, SYS_userfaultfd, {O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY},
               [this](Thread& t, int64_t number) { childs_mappings_watched(t, static_cast<int>(number)); });
    });
    return true;
}

void GuestMappings::childs_mappings_watched(Thread& t, int number) {
    auto& space = *t.process->space;
    Status watched = watch_faults(t, number) ? Status{} : fail("no userfaultfd");
    for (auto& e : maps_of(t.tid))
        if (watched && space.file(e.id().device, e.inode)) watched = space.watch(e.start, e.end);
    if (!watched)
        return forwarder_.lose(*t.process, SYS_clone, {},
                    fmt::format("this node can't watch the child's mapped files ({})", watched.error().what));
    injector_.end_injecting(t, t.injected->regs.rax);
}

// ---- calls whose buffers lie in a hole ----

// The call begins anew when the content is here, natively: signals that have come meanwhile are handled first.
void GuestMappings::wait_for_content(Thread& t, uint64_t notification, const ProcessMemory::Missing& missing) {
    t.site_to_rewrite = 0;
    t.content_wanted = ++last_wanted_;
    missing.file->want(missing.from, missing.end,
                       [this, tid = t.tid, wanted = t.content_wanted, notification](Status got) {
                           auto thread = guests_.thread(tid);
                           if (!thread || thread->content_wanted != wanted || thread->process->killed) return;
                           thread->content_wanted = 0;
                           if (!got) return forwarder_.lose(*thread->process, SYS_mmap, {}, got.error().what);
                           if (thread->transfer) return forwarder_.transfer_piece(*thread, notification);
                           begin_again(*thread, notification);
                       });
}

void GuestMappings::begin_again(Thread& t, uint64_t notification) {
    if (!notification) return injector_.rerun_held_call(t);
    t.goes_on_waiting = true;
    interrupt(t);
    t.process->listener->answer(notification, -abi::kErestartNoIntr);
}

}  // namespace omx
