// A guest comes home (remote/migration/migration_source.cc is the node's half): its deputy gets the memory back and is the whole process
// again. Its memory: the deputy maps everything itself, by operations in its slots; its contents: pages.cc.
// Its threads: thread_restorer.cc.
#include "supervisor/migration/to_home/incoming_migration.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>

#include "loader/dump/capture.h"
#include "loader/dump/guest_capture.h"
#include "loader/dump/original_files.h"
#include "loader/image/protection_keys.h"
#include "loader/image/region_calls.h"
#include "loader/os/access_time.h"
#include "loader/os/vdso_symbols.h"
#include "loader/procfs/proc_files.h"
#include "loader/restore/restore.h"
#include "loader/vdso/node_vdso.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/os/silent_read.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/checkpoints/families/inherited_pages.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/migration/to_home/descriptor_inbox.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/files/contents/locked_files.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/remote_window.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

namespace {
constexpr size_t kOpsPerPost = 900, kFilesPerPost = kInboxDescriptors;
static_assert(kOpsPerPost <= OMX_MAX_OWN_OPS);
using Ops = std::vector<SlotOp>;

uint64_t arg(int value) { return static_cast<uint64_t>(static_cast<int64_t>(value)); }

// The stack is still there, with the pages that `ps` shows. It grows by being touched, as every stack. Where a part of it has got
// another protection (glibc does that for libraries that run code there), that is a mapping of its own.
Status plan_stack(const MapsEntry& here, const Region& g, Ops& ops) {
    if (g.end > here.end) return fail("its stack is not where it was");
    if (g.start < here.start) ops.push_back(op(SYS_clock_gettime, {CLOCK_MONOTONIC, g.start}));
    ops.push_back(op(SYS_madvise, {g.start, g.end - g.start, MADV_DONTNEED}));
    if (g.prot != here.prot) append_ops(ops, {protecting_region(g, g.prot)});
    return {};
}
}  // namespace

// ---- frames ----

static Status plan_vdso(DeputyProcess&, const std::vector<MapsEntry>&);

void IncomingMigration::on_leave(const LeaveFrame& leave) {
    auto p = table_.process(leave.pid);
    if (!p || !p->state.is_remote() || p->homecoming || p->state.has_outdated_guest()) return;
    auto kind = asks_for_relay(leave.reason)        ? MigrationKind::relay
                : asks_for_checkpoint(leave.reason) ? MigrationKind::checkpoint
                                                    : MigrationKind::incoming;
    p->begin_homecoming(kind).reason = Reason::from_peer(leave.reason);
    auto cause = p->homecoming->reason.cause;
    p->homecoming->call = leave.call;
    p->homecoming->dies = leave.dies;
    // What its deputy has kept needs no room, unless the last checkpoint shows that the guest has changed it.
    auto inherited = kind == MigrationKind::incoming ? inherited_.bytes_of(p->pid) : 0;
    if (auto* guest = protections_.find(p->pid); guest && guest->pages && guest->pages->committed_bytes())
        inherited = std::min(inherited, guest->pages->shared_bytes());
    p->homecoming->expected_bytes = leave.memory_bytes - std::min(leave.memory_bytes, inherited);
    if (leave.call == kUnknownInstruction) p->cpu_needs.note_unknown_instruction(setup_.node_cpu, setup_.hello.cpu);
    if (cause == Cause::too_many_processes) p->state.set_goal(Goal::home);    // else each program that it starts would go there
    if (cause == Cause::stays_with_sharers) p->steering.keep_with_sharers();
    if (p->coming_ahead) p->homecoming->bytes = p->coming_ahead->bytes;
    for (auto& [tid, t] : p->threads) {
        if (t->call.is_idle() && t->call.has_guest_call() && !t->call.is_given_back()) keep_result(*t);
        if (auto aside = t->call.aside()) keep_result(*t, *aside, {-EINTR, aside->restart});
        // Its guest hasn't made the call again in which it would have heard of them.
        for (auto& info : std::exchange(t->met_on_its_way, {})) p->homecoming->signals.push_back({tid, info});
    }
    link_.send(FrameType::let_come, 0, KillFrame{p->pid});
}

void IncomingMigration::on_image(Process& process, const HomecomingFrame& frame, const std::vector<Room>& rooms) {
    auto p = &process;
    auto& h = *p->homecoming;
    h.body.assign(frame.image.begin(), frame.image.end());
    h.monotonic = frame.monotonic;
    h.in_place = frame.in_place;
    if (!lie_in(rooms, h.in_place)) return session_.link_lost({"the node says that memory is here which hasn't come"});
    auto image = Image::decode(View(h.body));
    if (!image) return session_.link_lost(image.error());
    h.image = std::move(*image);
    if (h.image->pid != p->pid) return session_.link_lost({"the node sent another process's image home"});
    if (!h.is_relay()) kept_.restore_sharing(*h.image);
    if (h.dies.value) {
        if (auto fine = plan_death(*p); !fine) return session_.link_lost(fine.error());
    } else {
        restorer_.note_sleeps(*p);
    }
    for (auto& [tid, t] : p->threads)
        if (t->stands) interrupt(*t);                              // see works_for_journey
    leave_calls(*p);         // a thread left in the deputy could not be let go, and would die with the supervisor
    note_borrowed(h);
    p->state.ask(Next::continue_migration);
}

// ---- memory ----

namespace {
bool ends_its_thread(const Bytes& call) {
    auto head = peek_call(View(call));
    return head && head->nr == SYS_exit;
}
}  // namespace

RoomWaits IncomingMigration::room_waits() {
    auto try_again = [this](HomePid pid) {
        if (auto p = table_.process(pid); p && p->homecoming && !p->state.is_kill_sent()) make_room(*p);
    };
    return {loop_, std::chrono::seconds(setup_.patience_s), {try_again, [this](const std::string& line) { report_.say(line); }}};
}

// Begins as soon as a thread of the deputy is free; the one that made the call which can only be made here is. Threads
// that had ended on the node before its process came to rest end here first.
std::optional<DeputyThread*> IncomingMigration::find_lead(Process& p) {
    auto& h = *p.homecoming;
    if (h.state.phase() != MigrationPhase::dumping || !h.image || (h.is_recovery && recovery_.waits_its_turn(p.pid))) return std::nullopt;
    const auto* protection = protections_.find(p.pid);
    // A thread that the node has given back is not in the image, and its clone may still be running.
    if (std::ranges::any_of(p.threads, [](auto& t) { return t.second->call.is_given_back(); })) return std::nullopt;
    Thread* lead = nullptr;
    size_t threads = 0;
    for (auto& [tid, t] : p.threads) {
        if (t->call.has_ended()) continue;
        if (t->exit_expected) return std::nullopt;                            // see on_exit_event
        if (auto queued = t->call.queued(); queued && ends_its_thread(queued->body))   // as soon as it is done with what it is at
            return (t->call.is_idle() ? syscalls_.run_waiting(*t) : void()), std::nullopt;
        if (protection && protection->defers_exit_of(tid)) continue;
        threads++;
        if (!h.state_of(tid)) return cannot_come_home(p, fmt::format("thread {} is not in its image", tid.value)), std::nullopt;
        auto readiness = t->call.readiness_to_move();
        if (readiness == DeputyCall::Readiness::busy) return std::nullopt;    // may be taking old memory away: see go_on_emptying
        if (readiness == DeputyCall::Readiness::in_call) continue;
        if (!t->told.waiting.empty()) return syscalls_.run_waiting(*t), std::nullopt;    // by its guest, when its deputy was at something else
        lead = t.get();
    }
    if (threads != h.image->threads.size()) return cannot_come_home(p, "its threads are not those of its image"), std::nullopt;
    if (auto quiet = registry_.quiesce(p, h.state); !quiet) return cannot_come_home(p, quiet.error().what), std::nullopt;
    return lead;
}

void IncomingMigration::make_room(Process& p) {
    auto found = p.homecoming->state.kind() == MigrationKind::incoming ? find_lead(p) : std::nullopt;
    if (!found) return;
    auto& h = *p.homecoming;
    auto lead = *found;
    if (!lead) {                                   // it came with others, and may wait for long
        leave_calls(p);
        auto writer = std::ranges::find_if(p.threads, [](auto& t) { return may_put_write_aside(*t.second); });
        if (writer != p.threads.end()) writer->second->call.ask_to_step_aside(), interrupt(*writer->second);
        return;
    }
    auto try_again = [this, pid = p.pid] {
        if (auto still = table_.process(pid); still && still->homecoming && !still->state.is_kill_sent()) make_room(*still);
    };
    if (h.served.awaits_servers(kept_.of(p.pid), try_again)) return;
    auto fits = room_waits_.admits(p);
    if (!fits) return cannot_come_home(p, fits.error().what);
    if (!*fits) return;
    h.state.advance(MigrationPhase::mapping);
    h.lead = lead->tid;
    plan_ops(h, std::exchange(p.emptying, {}));          // what was there before it left last
    h.opened = tracee::is_closed(h.lead);
    if (h.opened) h.work.push_back([] { return Ops{op(SYS_prctl, {PR_SET_DUMPABLE, 1})}; });
    h.work.push_back([this, &p]() -> Result<Ops> {
        OMX_TRY(plan_mapping(p));
        return Ops{};
    });
    lead_on(p);
}

Status IncomingMigration::plan_mapping(Process& p) {
    auto& h = *p.homecoming;
    auto& regions = h.image->regions;
    OMX_TRY(leave_room_for_deputy(regions));
    auto dir = OMX_VALUE(ProcDir::open(HomePid(h.lead.value)));
    h.memory = OMX_VALUE(dir.open_file("mem", O_RDWR));
    auto text = OMX_VALUE(dir.read_text("maps"));
    auto maps = OMX_VALUE(parse_maps(text));
    auto staged = OMX_VALUE(plan_rooms(p, maps));
    OMX_TRY(plan_vdso(p, maps));
    AddressGaps there;
    for (auto& piece : h.in_place) there.take(piece.start, piece.end);
    for (auto& region : staged.regions) there.take(region.start, region.end);
    Ops plain = slot_ops(staged.calls), stack;
    auto here = std::ranges::find(maps, "[stack]", &MapsEntry::path);
    if (here == maps.end()) return fail("it has no stack");
    for (auto& g : regions) {
        bool in_stack = g.kind == RegionKind::anonymous && g.start < here->end && here->start < g.end;
        if (g.kind == RegionKind::stack || in_stack) OMX_TRY(plan_stack(*here, g, stack));
        else if (g.file < 0) append_ops(plain, mapping_region(g, g.prot, -1, there));
    }
    if (has_protection_keys()) plan_ops(h, ops_for(taking_all_keys(*h.image), OMX_OP_MAY_FAIL));
    plan_ops(h, std::move(plain));
    auto remote = OMX_VALUE(remote_window::map_back(*h.image));
    plan_ops(h, std::move(remote));
    OMX_TRY(plan_files(p));
    plan_ops(h, std::move(stack));                   // what `ps` shows goes last: until here it may have to stay
    plan_traits(p);
    OMX_TRY(plan_layout(p, dir));
    plan_actions(p);
    plan_cpu_timers(p);
    return {};
}

void plan_ops(Homecoming& h, Ops ops) {
    for (size_t at = 0; at < ops.size(); at += kOpsPerPost) {
        Ops some(ops.begin() + static_cast<ptrdiff_t>(at),
                 ops.begin() + static_cast<ptrdiff_t>(std::min(ops.size(), at + kOpsPerPost)));
        h.work.push_back([some = std::move(some)] { return some; });
    }
}

std::vector<SlotOp> moving_vdso(uint64_t from, uint64_t to) {
    Ops ops;
    for (auto& piece : node_vdso().pieces) {
        auto at = static_cast<uint64_t>(piece.at);
        ops.push_back(op(SYS_mremap, {from + at, piece.bytes, piece.bytes, MREMAP_MAYMOVE | MREMAP_FIXED, to + at, 0}));
    }
    return ops;
}

// The machine's own vDSO makes room for ours, to whose functions the process has pointers.
static Status plan_vdso(DeputyProcess& p, const std::vector<MapsEntry>& maps) {
    auto& h = *p.homecoming;
    auto& vdso = node_vdso();
    auto at = std::ranges::find(maps, "[vdso]", &MapsEntry::path);
    if (vdso.pieces.empty() || at == maps.end()) return fail("this kernel's vDSO can't be moved");
    auto to = place_for_vdso(*h.image, at->start + static_cast<uint64_t>(vdso.pieces.front().at), vdso.bytes);
    if (!to) return fail("there is no room for this kernel's vDSO");
    h.vdso_was = at->start;
    h.vdso_at = *to - static_cast<uint64_t>(vdso.pieces.front().at);
    plan_ops(h, moving_vdso(h.vdso_was, h.vdso_at));
    return {};
}

Result<int> IncomingMigration::file_for(Process& p, const FileKey& key, uint64_t bytes) {
    if (auto shared = shared_.find(key.handle); shared && shared->inode == key.inode) return shared->fd.get();
    if (key.device != 0) return kept_.find(p.pid, key);
    auto& [memory, shown] = shared_memory_[key.inode];
    if (!memory) memory.reset(memfd_create(kSharedMemoryName, MFD_CLOEXEC));
    struct stat st;
    if (!memory || fstat(memory.get(), &st) < 0) return fail_errno("shared memory");
    if (static_cast<uint64_t>(st.st_size) < bytes && ftruncate(memory.get(), static_cast<off_t>(bytes)) < 0)
        return fail_errno("shared memory");
    if (!shown) {
        void* page = mmap(nullptr, ComingMemory::kShownBytes, PROT_NONE, MAP_SHARED, memory.get(), 0);
        if (page == MAP_FAILED) return fail_errno("shared memory");
        shown.reset(page);
    }
    return memory.get();
}

namespace {
bool of_file(const Region& g, uint32_t file) { return g.file == static_cast<int32_t>(file); }

bool mapped_shared(const Image& image, uint32_t file) {
    return std::ranges::any_of(image.regions, [&](auto& g) {
        bool shared = g.kind == RegionKind::shared_anonymous || g.kind == RegionKind::shared_file;
        return shared && of_file(g, file);
    });
}

bool is_readers(const Region& g) {
    bool shared = g.kind == RegionKind::shared_file || g.kind == RegionKind::shared_anonymous;
    return shared && (g.traits & trait::never_written);
}

// What can't be opened again is mapped by the descriptor that there is.
int reader_of(Homecoming& h, int fd) {
    if ((fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY) return fd;
    UniqueFd reader(open(fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    if (!reader) return fd;
    keep_access_time(reader.get());
    return h.readers.emplace_back(std::move(reader)).get();
}

// Its table may be full, of what is the program's own. False: then of what it has mapped privately the pages travel.
bool make_room_for_descriptors(const DeputyProcess& p, rlimit& before) {
    pid_t pid = p.pid.value;
    if (prlimit(pid, RLIMIT_NOFILE, nullptr, &before) < 0) return false;
    constexpr rlim_t wanted = kFilesPerPost + 3;
    auto hard = before.rlim_max == RLIM_INFINITY ? before.rlim_max : before.rlim_max + wanted;
    rlimit more{hard, hard}, most{before.rlim_max, before.rlim_max};
    // To raise the hard one takes a privilege.
    if (prlimit(pid, RLIMIT_NOFILE, &more, nullptr) == 0) return true;
    prlimit(pid, RLIMIT_NOFILE, &most, nullptr);
    std::error_code gone;
    std::filesystem::directory_iterator numbers(fmt::format("/proc/{}/fd", pid), gone);
    auto open = static_cast<rlim_t>(std::distance(begin(numbers), end(numbers)));
    return before.rlim_max - std::min(before.rlim_max, open) >= wanted;
}
}  // namespace

Status IncomingMigration::plan_files(Process& p) {
    auto& h = *p.homecoming;
    FilesToHand files;
    rlimit before{};
    bool room = make_room_for_descriptors(p, before);
    h.files_before = before;
    LockedFiles locked(p.pid, h.lead);
    OriginalFiles originals(p.pid, h.lead);
    Ops by_its_own;
    auto take = [&](uint32_t index, int fd, bool for_readers) {
        auto its = [&](auto& g) { return of_file(g, index) && is_readers(g) == for_readers; };
        auto writes = [&](auto& g) { return its(g) && g.kind == RegionKind::shared_file; };
        auto own = locked.own_number(fd, !for_readers && std::ranges::any_of(h.image->regions, writes));
        if (!own) return files.push_back({index, fd, for_readers});
        for (auto& g : h.image->regions)
            if (its(g)) append_ops(by_its_own, mapping_region(g, g.prot, *own));
    };
    for (uint32_t i = 0; i < h.image->files.size(); i++) {
        if (is_remote(h.image->files[i])) continue;
        uint64_t bytes = 0;
        for (auto& g : h.image->regions)
            if (g.file == static_cast<int32_t>(i)) bytes = std::max(bytes, g.file_offset + (g.end - g.start));
        auto fd = OMX_VALUE(h.is_recovery && !is_anonymous_memory(h.image->files[i]) ? recovery_.file_of(p.pid, i) : file_for(p, h.image->files[i], bytes));
        if (!room && !mapped_shared(*h.image, i)) fd = -1;
        if (ServedFile::behind(fd)) {
            for (auto& g : h.image->regions)
                if (g.kind == RegionKind::file && of_file(g, i)) h.served.add_region(g);
        } else if (is_path_only(fd)) fd = h.readers.emplace_back(originals.readable(fd, file_server_.named_files())).get();
        for (auto& g : h.image->regions)
            if (g.kind == RegionKind::shared_anonymous && of_file(g, i))
                h.shared.push_back({g.start, g.end, g.file_offset, fd});
        if (fd >= 0) take(i, fd, false);
        else h.whole.push_back(i);
        bool read = std::ranges::any_of(h.image->regions, [&](auto& g) { return is_readers(g) && of_file(g, i); });
        if (fd >= 0 && read) take(i, reader_of(h, fd), true);
    }
    std::ranges::sort(h.shared, {}, &SharedPart::start);
    Ops whole;
    for (auto& g : h.image->regions)
        if (g.file >= 0 && std::ranges::find(h.whole, static_cast<uint32_t>(g.file)) != h.whole.end())
            append_ops(whole, mapping_region(g, g.prot, -1));
    plan_ops(h, std::move(whole));
    plan_ops(h, std::move(by_its_own));
    auto as_before = [&p, before] {
        p.homecoming->readers.clear();               // the process's own open files are among them
        prlimit(p.pid.value, RLIMIT_NOFILE, &before, nullptr);
        return Ops{};
    };
    if (files.empty()) return as_before(), Status{};
    plan_inbox(p);
    for (size_t at = 0; at < files.size(); at += kFilesPerPost) {
        FilesToHand some(
            files.begin() + static_cast<ptrdiff_t>(at),
            files.begin() + static_cast<ptrdiff_t>(std::min(files.size(), at + kFilesPerPost)));
        std::vector<int> ours;
        std::ranges::transform(some, std::back_inserter(ours), &FileToHand::fd);
        h.work.push_back([&p, ours] { return send_to_inbox(p, ours); });
        h.work.push_back([this, &p, some] { return map_files(p, some); });
    }
    h.work.push_back([&h] { return Ops{op(SYS_close, {arg(std::exchange(h.own_descriptor, -1))})}; });
    h.work.push_back(as_before);
    return {};
}

Result<std::vector<SlotOp>> IncomingMigration::map_files(Process& p, const FilesToHand& files) {
    auto& h = *p.homecoming;
    auto numbers = OMX_VALUE(read_inbox(p, files.size()));
    Ops maps, closes;
    for (size_t i = 0; i < files.size(); i++) {
        int number = numbers[i];
        bool is_kept = h.is_recovery || kept_.find(p.pid, h.image->files[files[i].index]) >= 0;
        auto flags = is_kept && !is_path_only(files[i].fd) ? flags_if_mapping_is_an_access(files[i].fd) : std::nullopt;
        if (flags) maps.push_back(op(SYS_fcntl, {arg(number), F_SETFL, arg(*flags | O_NOATIME)}, OMX_OP_MAY_FAIL));
        for (auto& g : h.image->regions)
            if (of_file(g, files[i].index) && is_readers(g) == files[i].for_readers)
                append_ops(maps, mapping_region(g, g.prot, number));
        if (flags) maps.push_back(op(SYS_fcntl, {arg(number), F_SETFL, arg(*flags)}, OMX_OP_MAY_FAIL));
        closes.push_back(op(SYS_close, {arg(number)}));
    }
    maps.insert(maps.end(), closes.begin(), closes.end());
    // In front of what comes next; the first part now.
    for (size_t end = maps.size(); end > kOpsPerPost;) {
        size_t begin = (end - 1) / kOpsPerPost * kOpsPerPost;
        Ops some(maps.begin() + static_cast<ptrdiff_t>(begin), maps.begin() + static_cast<ptrdiff_t>(end));
        h.work.push_front([some = std::move(some)] { return some; });
        end = begin;
    }
    maps.resize(std::min(maps.size(), kOpsPerPost));
    return maps;
}

// The heap goes on where it ended on the node; all else of the layout the deputy has kept.
Status IncomingMigration::plan_layout(Process& p, const ProcDir& dir) {
    auto& h = *p.homecoming;
    auto stat = OMX_VALUE(dir.read_text("stat"));
    auto layout = OMX_VALUE(parse_stat(stat));
    layout.brk = std::max(layout.start_brk, h.image->mm.brk);
    auto map = layout_for_kernel(layout);
    auto& lead = *table_.thread(h.lead);
    h.work.push_back([this, &lead, map] {
        return Ops{op(SYS_prctl, {PR_SET_MM, PR_SET_MM_MAP, own_data(lead, &map, sizeof map), sizeof map})};
    });
    return {};
}

// The leading thread's next piece of work; when there is none left, the pages may come.
void IncomingMigration::lead_on(Process& p) {
    auto& h = *p.homecoming;
    auto t = table_.thread(h.lead);
    if (!t) return;
    auto posted = injector_.next_errand(*t, h.work);
    if (!posted) return cannot_come_home(p, posted.error().what);
    if (*posted) return;
    if (h.is_recovery) return h.state.advance(MigrationPhase::transferring);
    if (setup_.no_room && h.may_stay()) return cannot_come_home(p, "a test wants it so");
    bool is_called_off = p.state.is_return_called_off();
    p.state.call_off_return(false);
    if (is_called_off && h.reason.cause == Cause::asked && h.may_stay()) return cannot_come_home(p, Cause::called_off);
    h.state.advance(MigrationPhase::transferring);
    auto inherited = inherited_.restored(p.pid);
    if (inherited.empty() || !h.in_place.empty()) return link_.send(FrameType::ready, 0, ReadyFrame{p.pid, h.whole});
    h.offer.emplace(ExpectFrame{p.pid, {}, {}, new_digest_seed()}, h.lead, inherited);
    offering_.push_back(p.pid);
}

// It has done a piece.
void IncomingMigration::lead_done(Process& p) {
    auto phase = p.homecoming->state.phase();
    if (phase == MigrationPhase::transferring && p.homecoming->all_here && !p.state.is_kill_sent()) go_on_when_due(p);
    if (phase != MigrationPhase::mapping) return;
    if (auto fine = errand_done(*table_.thread(p.homecoming->lead)); !fine) return cannot_come_home(p, fine.error().what);
    lead_on(p);
}

// From here on the process is whole at home, and nowhere else.
void IncomingMigration::memory_is_whole(Process& p) {
    auto& h = *p.homecoming;
    auto vdso = std::ranges::find(h.image->regions, RegionKind::vdso, &Region::kind);
    if (vdso != h.image->regions.end()) {
        omx_clock clock = node_vdso().functions;
        for (auto f : {&clock.clock_gettime, &clock.gettimeofday, &clock.time, &clock.clock_getres, &clock.getcpu})
            if (*f) *f += h.vdso_at;
        if (!h.fill(vdso->start, View(vdso_with(clock, kernel_version()))))
            return cannot_come_home(p, "its vDSO can't be written");
    }
    record_event(FlightEvent::migration_commit, p.pid.value);
    h.state.advance(MigrationPhase::releasing);
    p.is_now(false, h.reason);
    p.moves++;
    p.signals_in_flight = {};
    p.borrowed = std::move(h.borrowed);
    if (!p.borrowed && !h.is_recovery) old_copies_.end_what_is_left(p);
    auto pid = p.pid;
    registry_.resume(p, Resumption::came_home);
    protections_.on_return(p);
    if (!table_.process(pid) || !p.homecoming) return;
    if (!h.opened) h.memory.reset();  // else what calls still bring goes this way: it closes itself again
    h.files_to.reset();
    stats_.came_home[h.is_recovery ? "recovered" : !h.call.empty() ? h.call : p.state.is_wanted_home() ? "asked" : "shared memory"]++;
    stats_.processes.push_back({p.pid.value, p.program, "came home", h.reason.text, 0, 0, 0, 0});
    bool shares = std::ranges::find(h.image->regions, RegionKind::shared_file, &Region::kind) != h.image->regions.end();
    if (!shares || p.borrowed || h.is_recovery || !session_.is_up()) restorer_.go_back(p);
}

void IncomingMigration::join(MigrationRegistry& registry) {
    registry.add({
        .resume = [this](Process&, Resumption how) {
            auto comes = [](auto& other) { return other.second->homecoming != nullptr; };
            if (how == Resumption::runs_at_home && std::ranges::none_of(table_.processes(), comes)) shared_memory_.clear();
        },
        .forget = [](Process& p, ProgramEnd) { p.end_homecoming(), p.coming_ahead.reset(); }});
}

}  // namespace omx
