// Taking in a process: its image, the contents of its files, a stub, the plan for it, and its start.
#include "remote/lifecycle/restorer.h"

#include <elf.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>
#include <csignal>

#include "loader/image/hard_limits.h"
#include "loader/image/remote_regions.h"
#include "loader/image/thread_state.h"
#include "loader/procfs/proc_files.h"
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/checkpoints/families/families.h"
#include "remote/files/cache/program_states.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/files/mappings/remote_accesses.h"
#include "remote/forwarding/island/fast_path.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/links/home/home_session.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

constexpr std::string_view kClosed = "the node takes no more guests";

// The program that this thread waits for has been executed at home. Its image comes next, into what the stub makes meanwhile.
void Restorer::begin_exec(Thread& t) {
    auto restore = std::make_unique<Restore>();
    restore->pid = t.process->pid, restore->tid = t.tid, restore->serial = ++last_restore_;
    restore->is_exec = restore->begun = true;
    source_.stays_behind(*t.process);                            // it was to go home with its old program
    restores_[restore->pid] = std::move(restore);
    exec_stub(t);
}

void Restorer::on_image(const ImageFrame& frame) {
    auto begun = restores_.extract(frame.pid);
    if (begun && frame.is_exec && begun.mapped()->begun && begun.mapped()->body.empty()) {
        begun.mapped()->body.assign(frame.image.begin(), frame.image.end());
        return take_in(std::move(begun.mapped()));
    }
    if (begun) return session_.link_ended({fmt::format("home sent two images for {} at once", frame.pid.value), EPROTO});
    auto restore = std::make_unique<Restore>();
    auto& r = *restore;
    r.pid = frame.pid, r.tid = frame.tid, r.is_exec = frame.is_exec, r.serial = ++last_restore_;
    auto t = guests_.thread(r.tid);
    bool waits = t && t->process->pid == r.pid && t->call.is_pending() && !t->call.current().notification;
    if (r.is_exec ? !waits : is_here(r.pid)) {
        // A guest that was killed while its deputy exec'ed: its end has been or will be told.
        if (r.is_exec) return decline_files(frame.image);
        return session_.link_ended({fmt::format("home sent a second image for {}", r.pid.value), EPROTO});
    }
    if (r.is_exec) {
        t->call.end();
        source_.stays_behind(*t->process);                       // it was to go home with its old program
    }
    r.body.assign(frame.image.begin(), frame.image.end());
    take_in(std::move(restore));
}

bool Restorer::is_here(HomePid pid) {
    auto p = guests_.process(pid);
    return p && !p->awaited;
}

void Restorer::decline_files(View encoded) {
    auto image = Image::decode(encoded);
    if (!image) return;
    for (const auto& file : image->files)
        if (file.handle) contents_.not_wanted(file);
}

// Returns the image as this node's CPU needs it.
Result<Image> Restorer::admit(const Restore& r) {
    auto image = OMX_VALUE(Image::decode(View(r.body)));
    if (image.threads[0].tid.value != image.pid.value || (image.threads.size() > 1 && !r.arrives))
        return fail("a new program has one thread");
    const auto* p = guests_.process(r.pid);
    if (p && p->container.at_home != image.inner)
        return fail("its pid is still that of a process in another pid namespace");
    OMX_TRY(setup_.cpu.convert_arriving(image));
    if (!r.arrives) return image;
    if (setup_.tasks.is_closed()) return fail(std::string(kClosed));
    if (!setup_.tasks.allows(guests_.thread_count(), image.threads.size() - (p ? 1 : 0)))
        return fail(std::string(kTooManyProcesses));
    OMX_TRY(check_limits(image.limits, own_hard_limits()));
    return image;
}

void Restorer::take_in(std::unique_ptr<Restore> restore) {
    auto& r = *restore;
    if (auto p = guests_.process(r.pid)) {
        p->awaited = false;
        if (p->rooms) p->rooms->stop_preparing();
    }
    restores_[r.pid] = std::move(restore);
    auto image = admit(r);
    if (!image) {
        decline_files(View(r.body));
        return image_failed(r.pid, image.error().what);
    }
    r.image = std::move(*image);
    r.files.resize(r.image.files.size());
    r.missing = r.files.size();
    if (r.missing == 0) return image_complete(r);
    open_lazily(r);
    auto files = r.image.files;                       // the restore may be gone after any of these
    auto lazy = r.lazy;
    auto shared = shared_files_of(r.image);
    auto pid = r.pid;
    auto serial = r.serial;
    for (size_t i = 0; i < files.size(); i++)
        if (files[i].device == 0) file_arrived(pid, serial, i, arriving_memory(files[i]));
        else if (is_remote(files[i])) file_arrived(pid, serial, i, remote_memory_placeholder());
        else if (shared[i]) shared_copies_.when_filled(files[i].handle, [=, this, file = shared[i]] { file_arrived(pid, serial, i, file); });
        else if (lazy[i]) file_arrived(pid, serial, i, SharedFd(lazy[i], &lazy[i]->reader()));
        else contents_.want(files[i], [=, this](Result<SharedFd> f) {
            file_arrived(pid, serial, i, std::move(f));
        });
}

// Those of its files that home has, too, and that change; the others are empty.
std::vector<SharedFd> Restorer::shared_files_of(const Image& image) const {
    std::vector<SharedFd> files(image.files.size());
    for (auto& g : image.regions) {
        auto shared = g.file >= 0 ? shared_copies_.find(image.files[static_cast<size_t>(g.file)].handle) : nullptr;
        bool may_write = !(g.traits & trait::never_written);
        if (shared) files[static_cast<size_t>(g.file)] = may_write ? shared->memfd : shared->reader;
    }
    return files;
}

// Memory that its processes share is a file without a name: they have it where it was.
Result<SharedFd> shared_memory(uint64_t bytes, bool writable) {
    UniqueFd memory(memfd_create(kSharedMemoryName, MFD_CLOEXEC));
    if (!memory || ftruncate(memory.get(), static_cast<off_t>(bytes)) < 0) return fail_errno("shared memory");
    if (!writable) memory.reset(open(fmt::format("/proc/self/fd/{}", memory.get()).c_str(), O_RDONLY | O_CLOEXEC));
    if (!memory) return fail_errno("shared memory");
    return std::make_shared<UniqueFd>(std::move(memory));
}

// Big files that an arriving process has mapped, but its programs. They are watched, and the kernel watches only private
// mappings of what nobody may write. The restore locks memory before it is watched, which would fill the holes with zeroes.
void Restorer::open_lazily(Restore& r) {
    auto& image = r.image;
    r.lazy.resize(image.files.size());
    for (size_t i = 0; r.arrives && i < image.files.size(); i++) {
        auto maps = [&](auto& g) { return g.file == static_cast<int32_t>(i); };
        auto runs = [&](auto& g) { return maps(g) && (g.prot & PROT_EXEC); };
        if (image.files[i].device == 0 || is_remote(image.files[i]) || shared_copies_.find(image.files[i].handle)) continue;
        auto is_locked = [&](auto& g) { return maps(g) && (g.traits & trait::locked); };
        if (image.locks_future || std::ranges::any_of(image.regions, is_locked)) continue;
        if (!mappings_.may_be_lazy(image.files[i], std::ranges::any_of(image.regions, runs))) continue;
        auto file = lazy_files_.open(image.files[i]);
        if (!file) continue;                                       // it is fetched as a whole
        r.lazy[i] = std::move(*file);
        for (auto& g : image.regions)
            if (maps(g)) g.kind = RegionKind::file;
    }
}

// One for all who arrive with it; who came first may have had less of it mapped.
Result<SharedFd> Restorer::arriving_memory(const FileKey& key) {
    std::erase_if(arriving_memory_, [](auto& memory) { return memory.second.expired(); });
    auto& known = arriving_memory_[key.inode];
    auto memory = known.lock();
    if (!memory) {
        auto made = shared_memory(key.bytes);
        if (made) known = *made;
        return made;
    }
    struct stat st;
    bool enough = fstat(memory->get(), &st) == 0 && (static_cast<uint64_t>(st.st_size) >= key.bytes ||
                                                     ftruncate(memory->get(), static_cast<off_t>(key.bytes)) == 0);
    if (!enough) return fail_errno("shared memory");
    return memory;
}

void Restorer::file_arrived(HomePid pid, uint64_t serial, size_t index, Result<SharedFd> file) {
    auto it = restores_.find(pid);
    if (it == restores_.end() || it->second->serial != serial) return;
    auto& r = *it->second;
    if (!file) return image_failed(pid, file.error().what);
    r.files[index] = std::move(*file);
    if (--r.missing == 0) image_complete(r);
}

void Restorer::image_complete(Restore& r) {
    r.complete = true;
    if (r.is_exec && !r.begun) {
        if (auto t = guests_.thread(r.tid)) return exec_stub(*t);
        restores_.erase(r.pid);
        return;
    }
    if (auto p = guests_.process(r.pid)) {
        if (p->wants_plan && !families_.holds_stub(*p)) hand_plan(*p, *p->wants_plan);
        return;
    }
    stubs_waiting_.push_back(r.pid);
    start_waiting_stubs();
}

// Only one new id may be chosen at a time in this pid namespace: not while the kernel makes a guest's clone. None before
// home's clocks are known: a guest's CLOCK_MONOTONIC stays as it is set when the first is made.
void Restorer::start_waiting_stubs() {
    while (clocks_.may_settle() && !stubs_waiting_.empty() && !clones_.kernel_is_cloning()) {
        auto pid = stubs_waiting_.front();
        auto it = restores_.find(pid);
        if (it != restores_.end() && !has_room_for_stub()) return;
        stubs_waiting_.pop_front();
        if (it == restores_.end()) {
            if (auto p = guests_.process(pid); p && p->arrival) destination_.make_threads(*p);
            continue;
        }
        if (auto started = start_stub(pid, it->second->image.inner); !started) image_failed(pid, started.error().what);
    }
}

// Home has given up a new program's memory already. So beyond the limit of processes it is built all the same, one at a
// time, and sent home.
bool Restorer::has_room_for_stub() {
    auto* last = guests_.process(surplus_);
    bool is_passing = last && (last->stage != Process::Stage::running || last->homing);
    return !is_passing || setup_.tasks.allows(guests_.thread_count());
}

// Of a new program.
void Restorer::send_home_if_unwelcome(Process& p, bool is_exec) {
    if (!is_exec && setup_.tasks.is_closed()) return source_.bring_home(p, std::string(kClosed), "");
    if (!is_exec && p.pid == surplus_) return source_.bring_home(p, std::string(kTooManyProcesses), "");
    if (!p.folds_cpus && !setup_.scheduling->can_confine(guests_.thread(HomeTid(p.pid.value))->affinity))
        source_.bring_home(p, std::string(kNeedsRealCpuNumbers), "");
}

// To make a process takes about as long as to take an image. If this fails, it will be tried, and told, with the image.
bool Restorer::make_room_for(HomePid pid, InnerPid inner) {
    if (restores_.contains(pid) || guests_.process(pid) || !setup_.tasks.allows(guests_.thread_count())) return true;
    if (clones_.kernel_is_cloning()) return false;
    if (auto started = start_stub(pid, inner); !started) OMX_DEBUG("{}: no room yet: {}", pid.value, started.error().what);
    else guests_.process(pid)->awaited = true;
    return true;
}

Status Restorer::start_stub(HomePid pid, InnerPid inner) {
    if (pid.value <= 1) return fail("a process whose number is 1 can't leave its home");
    OMX_TRY(clocks_.settle());
    if (!setup_.tasks.allows(guests_.thread_count())) surplus_ = pid;
    else if (surplus_ == pid) surplus_ = HomePid();
    Result<std::shared_ptr<PidNamespace>> space = inner.pid > 1 ? guests_.pid_namespace_for(inner) : nullptr;
    if (inner.pid > 1 && !*space) space = PidNamespace::with_idle_init("/stub", pid, setup_.ns_last_pid.get());
    if (!space) return std::unexpected(space.error());
    NewIds ids{pid.value, space->get(), inner.pid};
    families_.vacate(ids);
    auto birth = OMX_VALUE(fork_stub(ids, setup_.ns_last_pid.get(), setup_.filter, setup_.uses_stops, setup_.lends_memory, setup_.guest_nice != 0));
    if (inner.pid == 1) space = PidNamespace::of_init(pid.value, setup_.ns_last_pid.get());
    if (!space) return kill_and_reap(pid.value), std::unexpected(space.error());
    auto& p = guests_.add_process(pid);
    p.container = {inner, std::move(*space)};
    p.birth = std::move(birth);
    p.memory.through(HomeTid(pid.value));
    if (!setup_.procmap_query) p.memory.never_query();
    guests_.add_thread(p, HomeTid(pid.value));
    timekeeper_.take_up_earlier_use(p);
    return {};
}

// With a process: it is killed, and home told when it is gone. Without: home is told now.
void Restorer::image_failed(HomePid pid, const std::string& why) {
    OMX_DEBUG("{}: image failed: {}", pid.value, why);
    restores_.erase(pid);
    mappings_.look_for_done();
    if (auto p = guests_.process(pid)) {
        p->image_error = why;
        if (p->arrival) source_.cancel_exit_effects(*p);
        return kill_guest(*p);
    }
    link_.send(FrameType::image_done, 0, ImageDone{pid, why});
}

// The stub stopped before its exec, with the filter on: its listener can be taken now, and never later.
void Restorer::on_stub_exec_stop(Thread& t) {
    auto& p = *t.process;
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    auto listener = take_listener(p.pid, regs, setup_.sync_wake_up, setup_.uses_stops);
    if (!listener) return image_failed(p.pid, listener.error().what);
    p.listener = std::move(*listener);
    if (!setup_.uses_stops) loop_.watch_readable(p.listener->fd(), [this, l = p.listener] { forwarder_.on_listener(*l); });
    injector_.resume(t);
}

// Calls of a stub: it asks for its plan, makes its own calls natively, and says when all is in place.
void Restorer::on_stub_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    if (nr == kStubReady) return on_stub_ready(p, notification, args);
    if (nr != kStubWantsPlan) { p.listener->proceed(notification); return; }
    if (auto watch = static_cast<int64_t>(args[1]); setup_.precopy && setup_.write_tracking && watch >= 0)
        p.userfault = take_descriptor(t.tid, static_cast<int>(watch)).value_or(UniqueFd());
    if (families_.holds_stub(p)) return void(p.wants_plan = notification);
    if (destination_.gives_rooms(p, notification, args[0] == 0)) return;
    auto it = restores_.find(p.pid);
    if (it == restores_.end() || !it->second->complete) p.wants_plan = notification;
    else hand_plan(p, notification);
}

void Restorer::hand_plan(Process& p, uint64_t notification) {
    p.wants_plan.reset();
    if (auto handed = hand_plan(p, *restores_.at(p.pid), notification); !handed) image_failed(p.pid, handed.error().what);
}

Status Restorer::hand_plan(Process& p, Restore& r, uint64_t notification) {
    std::vector<int> files;
    for (auto& f : r.files) files.push_back(f->get());
    NodeFiles own{.island_code = -1, .island_news = fast_path_.island_news(), .clocks = clocks_.pages(),
                  .traps_cpuid = setup_.cpu.traps_cpuid()};
    p.folds_cpus = setup_.numbering && !setup_.numbering->needs_real_numbers(r.image, files);
    auto can_confine = [&](const ThreadState& each) { return setup_.scheduling->can_confine(each.scheduling.cpus); };
    if (r.arrives && !p.folds_cpus && !std::ranges::all_of(r.image.threads, can_confine))
        return fail(std::string(kNeedsRealCpuNumbers));
    own.island_code = fast_path_.island_code();
    auto staged = OMX_VALUE(p.rooms ? p.rooms->unstage(r.image.regions, r.in_place) : Unstaging());
    families_.forget(p.pid);
    auto& rseq = r.image.threads.front().rseq;
    auto its = std::exchange(rseq, p.folds_cpus ? 0 : rseq);
    auto plan = plan_restore(r.image, files, own, r.in_place, staged);
    rseq = its;
    if (!plan) return std::unexpected(plan.error());
    OMX_TRY(p.listener->install(notification, plan->memfd.get(), kPlanFd));
    for (size_t i = 0; i < plan->files.size(); i++)
        OMX_TRY(p.listener->install(notification, plan->files[i], kPlanFd + 1 + static_cast<int>(i)));
    r.plan = std::move(*plan);
    p.listener->answer(notification, 0);
    return {};
}

namespace {
std::unique_ptr<Arrival> arrival_of(Restore& r) {
    auto arrival = std::make_unique<Arrival>(std::move(r.image.threads), r.monotonic, std::move(r.image.cpu_timers));
    arrival->inner_tids = std::move(r.image.inner_tids);
    for (auto& g : r.image.regions) {
        if (g.file >= 0 && r.lazy[static_cast<size_t>(g.file)])
            arrival->lazy.push_back({g.start, g.end, r.lazy[static_cast<size_t>(g.file)]});
        if (g.kind != RegionKind::shared_anonymous) continue;
        arrival->memory.push_back(r.files[static_cast<size_t>(g.file)]);
        arrival->shared.push_back({g.start, g.end, g.file_offset, arrival->memory.back()->get()});
    }
    return arrival;
}

std::array<uint32_t, 4> ids_of(View auxv) {
    auto id = [&](uint64_t type) { return static_cast<uint32_t>(auxv_value(auxv, type)); };
    return {id(AT_UID), id(AT_EUID), id(AT_GID), id(AT_EGID)};
}
}  // namespace

void Restorer::on_stub_ready(Process& p, uint64_t notification, const CallArgs& args) {
    if (args[0] == 0) return void(p.listener->answer(notification, 0));
    auto r = restore_of(p.pid);
    auto operation = r && r->plan && args[1] < r->plan->operations.size() ? r->plan->operations[args[1]].text() : fmt::format("operation {}", args[1]);
    image_failed(p.pid, fmt::format("{}: {}", operation, std::strerror(static_cast<int>(-static_cast<int64_t>(args[0])))));
}

// The stub has unmapped its plan, and is held at its last call. Its thread gets the program's registers in place of that.
void Restorer::start_image(Thread& t) {
    auto& p = *t.process;
    auto it = restores_.find(p.pid);
    if (it == restores_.end() || !it->second->plan) return image_failed(p.pid, "the stub was ready before it had a plan");
    auto& r = *it->second;
    auto first = r.image.threads.front();
    first.regs.orig_rax = abi::kNoCall;
    if (!write_thread(t.tid, first) || (r.arrives && !leave_call(t))) return image_failed(p.pid, "its registers can't be set on this node");
    apply_limits(p.pid, r.image.limits);
    bool is_exec = r.is_exec;
    // Not sooner: until its exec the stub shares the worker's memory, and with that its oom_score_adj.
    if (!is_exec) be_first_to_die(p.pid, r.arrives), priority_.lower_autogroup(p.pid);
    p.frames_in_nodes_layout = 0;
    restoring_ends(p);
    p.birth.reset();
    p.stage = Process::Stage::running;
    t.mask = t.mask_at_home = first.blocked;
    p.memory.replaced(p.space);
    for (size_t i = 0; i < r.files.size(); i++)
        if (struct stat st; is_remote(r.image.files[i]) && fstat(r.files[i]->get(), &st) == 0)
            p.memory.remote_file = st.st_ino, p.memory.remote_device = st.st_dev;
    p.locks_future = r.image.locks_future;
    p.core = r.image.core;
    note_handlers(p, r.image);
    p.lender = HomePid();
    p.island.is_mapped = r.plan->has_island;
    // See map_shared.
    p.alone &= std::ranges::none_of(
        r.image.files, [&](auto& f) { return f.device == 0 || is_remote(f) || shared_copies_.find(f.handle); });
    p.ours = std::move(r.plan->ours), p.system_call = r.plan->system_call, p.scratch = r.plan->scratch,
    p.clocks = r.plan->clocks, p.vdsos = r.plan->vdsos;
    follow_scheduling(t, *setup_.scheduling, first.scheduling);
    p.rooms.reset(), p.going_ahead.reset();
    p.ids.reset();
    if (!r.arrives) p.ids = ids_of(r.image.auxv);
    programs_.on_start(p, is_exec, r.arrives);
    if (r.arrives) p.arrival = arrival_of(r);
    restores_.erase(it);
    if (p.arrival && !p.arrival->lazy.empty()) return mappings_.watch_arrivals_files(p);
    if (p.arrival) return link_.send(FrameType::ready, 0, ReadyFrame{p.pid, {}});
    link_.send(FrameType::image_done, 0, ImageDone{p.pid, ""});
    send_home_if_unwelcome(p, is_exec);
    injector_.resume(t);
}

// A process that is being built up here will map it.
bool Restorer::is_to_be_mapped(uint64_t handle) {
    return std::ranges::any_of(restores_, [&](auto& r) {
        return std::ranges::find(r.second->image.files, handle, &FileKey::handle) != r.second->image.files.end();
    });
}

bool Restorer::is_to_be_mapped(FileId file) {
    auto is_it = [&](const FileKey& key) { return key.device == file.device && key.inode == file.inode; };
    return std::ranges::any_of(restores_, [&](auto& r) { return std::ranges::any_of(r.second->image.files, is_it); });
}

void Restorer::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd end) {
        if (end == ProgramEnd::exit) forget_restore(p.pid);
    }});
}

}  // namespace omx
