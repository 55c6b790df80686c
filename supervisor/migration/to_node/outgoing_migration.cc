// A process that runs at home leaves for the node, in the middle of whatever it does (remote/migration/migration_destination.cc is the node's
// half). It is whole at home until the node has all of it; whatever fails before that, it goes on here.
//
//   expected   the node fetches the files that it maps, while it still runs.
//   stopping   its threads come to rest. Who is in a system call stands in front of it afterwards, and makes it again.
//   asking     they go over into the deputy's code, all memory still in place, and ask the kernel what nobody else can.
//   told …     the image, then the contents.
//   commit     the memory goes, the guest runs.
//
// Who shares memory with it leaves with it: they take each of these steps together (company.cc).
#include "supervisor/migration/to_node/outgoing_migration.h"

#include <linux/kcmp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>

#include "loader/dump/shared_holes.h"
#include "loader/image/image_check.h"
#include "loader/image/region_calls.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/pages/send_pages.h"
#include "loader/procfs/maps.h"
#include "loader/tracing/thread_steps.h"
#include "loader/vdso/leave_vdsos.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/base/os/home_clocks.h"
#include "loader/dump/handler_frames.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/checkpoints/families/inherited_pages.h"
#include "supervisor/migration/to_node/thread_dump.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/process/open_files/direct.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/lifecycle/tasks/deputy_stops.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/files/mappings/copy_guard.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/migration/to_checkpoint/first_checkpoints.h"
#include "supervisor/programs/policy/confinement.h"
#include "supervisor/process/tracing/remote_window.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

using namespace std::chrono;

namespace {
using Ops = std::vector<SlotOp>;

constexpr int kHandlerReadsClock = ETIME;         // the code of that error
constexpr size_t kQueueBytes = 4 << 20;
constexpr uint64_t kUnregisterRseq = 1;

bool asks_for(int signal) { return signal != SIGKILL && signal != SIGSTOP; }

bool has_own_tables(HomePid pid, HomeTid tid) {
    auto differs = [&](int what) { return syscall(SYS_kcmp, pid.value, tid.value, what, 0, 0) > 0; };
    return tid.value != pid.value && !TaskStatus(pid).has_ended() && (differs(KCMP_FS) || differs(KCMP_FILES));
}
}  // namespace

Status may_leave(HomePid pid, bool is_deputy) {
    OMX_TRY(may_make_slots());
    TaskStatus status(pid);
    if (status.has_filter_of_its_own()) return fail("it has a system call filter");
    if (int* word = nullptr; prctl(PR_GET_TID_ADDRESS, &word) < 0) return fail("this kernel lacks CONFIG_CHECKPOINT_RESTORE");
    if (auto locked = status.number("VmLck").value_or(0) << 10; locked && locked > lockable_bytes(pid).value_or(0))
        return fail("it has more locked memory than it may lock again");
    // The int3s of a new deputy would unblock it and let it through. A deputy's own int3 is pending for a moment, and never blocked.
    auto pending = status.mask("ShdPnd") | (status.mask("SigPnd") & (is_deputy ? status.mask("SigBlk") : ~uint64_t{0}));
    if (pending >> (SIGTRAP - 1) & 1) return fail("a SIGTRAP is pending");
    return PidView(pid).may_leave();
}

// ---- its image ----

static std::vector<SlotOp> questions(DeputyThread&);
static Result<std::vector<SlotOp>> take_actions(DeputyThread& lead);
static Result<std::vector<SlotOp>> make_slots(DeputyProcess&);

Status OutgoingMigration::take_image(Process& p) {
    auto& d = *p.departure;
    d.monotonic = home_clocks(0).monotonic;
    auto moment = when_job_reads(d.monotonic);     // from which the node counts what is left of sleeps
    auto registrar = [&](UniqueFd file, const std::string&) {
        return file_server_.register_for_image(p.pid, std::move(file));
    };
    if (!table_.thread(HomeTid(p.pid.value))) return fail(std::string(kLeaderless));
    auto unanswered = unanswered_questions();
    auto tids = OMX_VALUE(prepare_threads_for_dump(p, p.vdsos ? *p.vdsos : vdsos_of(HomeTid(p.pid.value)), d.writes));
    bool may_be_remote = setup_.node_features.has(Feature::remote_memory) && !(p.balanced && p.steering.stays_with_sharers());
    SharingRules rules{.may_be_copied = [this](int file) { return may_map_copy(file, setup_.node_features); },
                       .why_not_exclusive = [&](int file) { return mappings_.why_not_exclusive(p, file); },
                       .may_be_remote = may_be_remote};
    auto capture = OMX_VALUE(capture_at_home(p.pid, *d.company->others, registrar, rules, file_server_.lookups().found_for(p.pid)));
    OMX_TRY(leave_room_for_deputy(capture.image.regions));
    d.capture = std::move(capture);
    d.all_own = d.capture.own;
    d.in_place = d.precopy.settle(d.capture.own, d.capture.watched, d.capture.image.regions);
    auto& image = d.capture.image;
    image.cpu_timers = OMX_VALUE(cpu_timers_of(p));
    for (auto& memory : d.capture.memory) {
        auto [name, is_new] = d.company->memory.try_emplace(memory.id, file_server_.next_handle());
        if (is_new) file_server_.next_handle()++;
        image.files[memory.index].inode = name->second;
    }
    leave_out_sent(d.capture.own, image.regions, image.files, d.company->sent);
    OMX_TRY(registry_.quiesce(p, d.state));
    for (auto tid : tids) {
        OMX_TRY(remote_window::robust_word_of(tid, image));
        auto state = OMX_VALUE(dump_thread(*table_.thread(tid), moment, DumpPurpose::migration));
        d.writes.mark(image.threads.emplace_back(std::move(state)));
    }
    if (unanswered_questions() != unanswered) return fail("its memory, or a process that may share it, waits for a file server");
    return {};
}

// Who runs in its memory would lose it. Whoever it has made since it was asked is in this job, or, if its first stop is yet
// to come, a child of it or of its parent.
Status OutgoingMigration::is_alone(Process& p) {
    auto others = p.departure->neighbours;
    for (auto& [pid, other] : table_.processes()) others.push_back(pid);
    for (auto parent : {p.pid, parent_of(p.pid)})
        std::ranges::copy(children_of(parent), std::back_inserter(others));
    for (auto other : others) {
        if (have_one(KCMP_VM, p.pid, other))
            return fail(fmt::format("process {} runs in its memory, too", other.value));
        p.shares_descriptors |= have_one(KCMP_FILES, p.pid, other);
    }
    return {};
}

// Asks for the action of SIGTRAP, or sets it again, while the thread is still in its own code: the int3s that a new deputy
// begins with make it the default one, for everything is blocked there. False: it is gone.
Result<bool> OutgoingMigration::trap_action_by_call(Thread& lead, bool sets) {
    auto& d = *lead.process->departure;
    auto& action = *lead.process->trap_action;
    auto instruction = tracee::syscall_instruction_at(d.capture.vdso);
    if (!instruction) return fail("its action for SIGTRAP can't be asked for");
    BorrowedThread thread(injector_, lead.tid, instruction);
    OMX_TRY(thread.borrow_scratch(d.capture.image, sizeof action));
    thread.call(SYS_rt_sigaction, SIGTRAP, sets ? thread.put(action) : 0, sets ? 0 : thread.scratch(), sizeof action.mask);
    if (thread.is_gone()) return false;
    if (!sets) action = thread.get<SignalAction>();
    return true;
}

namespace {
// As given to mlockall, which nobody can be asked for. But the deputy's code has just been mapped, and is locked, too, then.
uint32_t locks_future(HomePid pid) {
    if (!TaskStatus(pid).number("VmLck").value_or(0)) return 0;
    auto process = ProcDir::open(pid);
    auto maps = process ? read_smaps(*process) : std::unexpected(process.error());
    auto code = maps ? std::ranges::find(*maps, OMX_BLOB_BASE, &MapsEntry::start) : std::vector<MapsEntry>::iterator();
    if (!maps || code == maps->end() || !(code->traits & trait::locked)) return 0;
    return MCL_FUTURE | (code->traits & trait::locked_on_fault ? MCL_ONFAULT : 0);
}

// False: it is gone.
bool leave_out_holes(DeputyInjector& injector, HomeTid lead, HomeCapture& capture) {
    auto instruction = may_have_holes(capture.image) ? tracee::syscall_instruction_at(capture.vdso) : 0;
    if (!instruction) return true;
    BorrowedThread thread(injector, lead, instruction);
    auto holes = ask_for_holes(thread);
    if (!thread.stop_where_calls_restart()) return false;
    take_parts(capture.own, holes);
    return true;
}
}  // namespace

Status OutgoingMigration::set_out(Process& p) {
    auto& d = *p.departure;
    OMX_TRY(may_leave(p.pid));
    OMX_TRY(p.ids.may_go_to(setup_.node_features));
    OMX_TRY(is_alone(p));
    size_t threads = threads_away(table_);
    for (auto pid : d.company->all) threads += table_.process(pid) ? table_.process(pid)->threads.size() : 0;
    if (threads > setup_.limits.deputies)
        return fail(fmt::format("the job would have more than {} threads on that node (raise --limit deputies=N)", setup_.limits.deputies));
    for (auto& [tid, t] : p.threads)
        if (tracee::intercepts_own_calls(tid)) return fail("it intercepts its own system calls (syscall user dispatch)");
    for (auto& [tid, t] : p.threads)
        if (has_own_tables(p.pid, tid)) return fail(std::string(kThreadHasOwnTables));
    TaskStatus status(p.pid);  // A step out of the vDSO resets an ignored SIGTRAP.
    OMX_TRY(take_image(p));
    OMX_TRY(p.ids.add_to(d.capture.image));
    if (!mappings_.remap_closed_files(p)) return {};               // killed meanwhile
    if (!leave_out_holes(injector_, HomeTid(p.pid.value), d.capture)) return {};
    p.identity_changed = !has_our_rights(p.pid) || may_have_confined_itself(p.pid, p.steering);
    auto& lead = *table_.thread(HomeTid(p.pid.value));
    p.trap_action.reset();
    if (status.mask("SigIgn") >> (SIGTRAP - 1) & 1) p.trap_action = SignalAction{.handler = 1};
    if (status.mask("SigCgt") >> (SIGTRAP - 1) & 1) {
        p.trap_action = SignalAction{};
        auto asked = OMX_VALUE(trap_action_by_call(lead, false));
        if (!asked) return {};                                    // killed meanwhile
    }
    auto placed = OMX_VALUE(injector_.place_blob(lead, d.capture.vdso, d.capture.image.threads.front().regs));
    if (!placed) return {};                                       // killed meanwhile
    d.capture.image.locks_future = locks_future(p.pid);
    d.state.advance(MigrationPhase::dumping);
    lead.call.prepare();
    d.errands.push_back([&lead] { return questions(lead); });
    d.errands.push_back([&d] { return remote_window::map_in(d.capture.image); });
    d.errands.push_back([this, &lead] { return ask_for_actions(lead); });
    d.errands.push_back([this, &lead] { return take_actions(lead); });
    d.errands.push_back([this, &p] { return make_slots(p); });
    d.errands.push_back([&lead] { return stop_cpu_timers(lead); });
    d.errands.push_back([this, &p] { return enter_slots(p); });
    tracee::die_with_supervisor(lead.tid, true);
    tracee::resume(lead.tid);
    return {};
}

// ---- in the deputy's code ----

// Answered in its slot: see take_answers. The kernel then forgets those addresses, which mean nothing in a deputy.
static std::vector<SlotOp> questions(DeputyThread& t) {
    auto& s = *t.process->departure->state_of(t.tid);
    auto ops = ops_for(asking_about_thread(own_place(t)));
    ops.push_back(op(SYS_set_tid_address, {0}));
    ops.push_back(remote_window::guard_robust_word(t, remote_window::robust_word_of(t.tid, t.process->departure->capture.image).value_or(0)));
    if (s.rseq) ops.push_back(op(SYS_rseq, {s.rseq, s.rseq_size, kUnregisterRseq, s.rseq_signature}));
    t.asked = true;
    return ops;
}

// Also of one that stays after all: it needs them to go back.
void take_answers(DeputyThread& t) {
    auto& p = *t.process;
    if (std::exchange(t.stops_timers, false) && (p.departure || p.homecoming))
        note_stopped_timers(t, p.departure ? p.departure->capture.image : *p.homecoming->image);
    if (!std::exchange(t.asked, false)) return;
    auto s = p.departure ? p.departure->state_of(t.tid) : p.homecoming ? p.homecoming->state_of(t.tid) : nullptr;
    if (!s) return;
    ThreadAnswers asked;
    std::memcpy(&asked, in_slot(t, own_place(t), sizeof asked), sizeof asked);
    note_answers(*s, asked);
}

Result<std::vector<SlotOp>> ask_for_actions(DeputyThread& lead) {
    Ops ops;
    for (int signal = 1; signal <= 64; signal++)
        if (asks_for(signal)) {
            auto at = own_place(lead) + static_cast<uint64_t>(signal - 1) * sizeof(SignalAction);
            ops.push_back(op(SYS_rt_sigaction, {static_cast<uint64_t>(signal), 0, at, 8}));
        }
    return ops;
}

// That it has been told then.
void read_actions(DeputyThread& lead, Image& image) {
    auto& actions = image.actions;
    std::memcpy(actions.data(), in_slot(lead, own_place(lead), sizeof actions), sizeof actions);
    actions[SIGKILL - 1] = actions[SIGSTOP - 1] = {};
    if (lead.process->trap_action) actions[SIGTRAP - 1] = *lead.process->trap_action;
}

static Result<std::vector<SlotOp>> take_actions(DeputyThread& lead) {
    auto& p = *lead.process;
    auto& image = p.departure->capture.image;
    read_actions(lead, image);
    if (p.untraced_before && has_handler_over(p.pid, image, p.vdsos ? *p.vdsos : vdsos_of(lead.tid)))
        return std::unexpected(Error{"", kHandlerReadsClock});
    return ops_for(asking_about_memory());
}

// The other threads' places, which the main one maps.
static Result<std::vector<SlotOp>> make_slots(DeputyProcess& p) {
    auto& slots = *p.slots;
    note_memory_answers(p.departure->capture.image, results_in(slots.slot(0)));
    unsigned last = 0;
    for (auto& [tid, t] : p.threads) {
        if (tid.value == p.pid.value) continue;
        auto slot = slots.take_slot();
        if (!slot) return fail("it has more threads than a deputy can");
        t->slot = last = std::max(last, *slot);
    }
    return last ? slots.growth_for(last) : Ops{};
}

// Hundreds of threads that each stopped to say that they are done would take long: their answers are waited for here, one
// by one, as each has to wait for its turn where all run at once.
Result<std::vector<SlotOp>> OutgoingMigration::enter_slots(Process& p) {
    Status fine;
    int64_t patience_us = 1000;
    for (auto& [tid, t] : p.threads) {
        if (t->call.state() != Thread::State::resting) continue;
        user_regs_struct regs{};
        tracee::registers(tid, regs);
        regs.rip = blob_address(omx_blob_wait), regs.r15 = SlotMemory::slot_address(t->slot).value;
        regs.rsp = 0, regs.orig_rax = ~uint64_t{0};
        tracee::set_registers(tid, regs);
        tracee::die_with_supervisor(tid, true);
        t->trap_blocked = p.departure->state_of(tid)->blocked >> (SIGTRAP - 1) & 1;
        t->call.become_ready();
        injector_.post_ours(*t, questions(*t), false);
        tracee::resume(tid);
        if (!injector_.wait_inline(*t, patience_us)) {                        // a signal, say: it will stop (collect_leaving)
            patience_us /= 2;
            continue;
        }
        t->call.finish();
        t->call.end_errand();
        take_answers(*t);
        if (auto done = errand_done(*t); !done) fine = std::move(done);
    }
    OMX_TRY(fine);
    return Ops{};
}

// A thread has done what it was posted.
void OutgoingMigration::collect_leaving(Thread& t) {
    auto& p = *t.process;
    t.call.end_errand();
    if (auto fine = errand_done(t); !fine) return stay(p, fine.error().what);
    // Not before the first errand: the main thread needs its answers to go back.
    if (auto& why = p.departure->given_up) return stay(p, *why);
    run_errands(p);
}

void OutgoingMigration::run_errands(Process& p) {
    auto& d = *p.departure;
    auto posted = injector_.next_errand(*table_.thread(HomeTid(p.pid.value)), d.errands);
    if (!posted) return stay(p, posted.error().code == kHandlerReadsClock ? Reason(Cause::reads_clock) : posted.error().what);
    auto idle = [](auto& t) { return t.second->call.is_idle(); };
    if (*posted || d.state.phase() != MigrationPhase::dumping || !std::ranges::all_of(p.threads, idle)) return;
    if (auto sound = check_image(d.capture.image); !sound) return stay(p, sound.error().what);
    if (d.precopy.send_family_first(d.capture.own, d.in_place)) sending_.push_back(p.pid);
    if (d.precopy.is_busy()) return;
    Bytes body = d.writes.encode(d.capture.image);
    if (body.size() > kMaxFrameBytes / 2) return stay(p, "its memory has too many pieces");
    if (auto why = shares_no_more(d); !why.empty()) return stay(p, why);
    if (auto sent = mappings_.send_arrival(p, View(body)); !sent) stay(p, sent.error().what);
}

// ---- its memory ----

void OutgoingMigration::on_ready(const ReadyFrame& ready) {
    auto p = table_.process(ready.pid);
    if (!p || !p->departure || p->departure->state.phase() != MigrationPhase::mapping) return;
    auto pages = PageSource::open(HomeTid(p->pid.value), std::move(p->departure->capture.own));
    if (!pages) return stay(*p, pages.error().what);
    p->departure->pages = std::move(*pages);
    p->departure->state.advance(MigrationPhase::transferring);
    sending_.push_back(p->pid);
}

// In every turn of the loop, as far as the link takes them. True: there is more to send at once.
bool OutgoingMigration::send_pages() {
    bool more = false;
    std::erase_if(sending_, [&](HomePid pid) {
        auto p = table_.process(pid);
        if (!p || !p->departure || !session_.is_up()) return true;
        auto& d = *p->departure;
        if (d.precopy.stage() == Precopy::Stage::sending) {
            more |= precopy(*p);
            return !p->departure || !p->departure->precopy.is_busy();
        }
        if (d.state.phase() != MigrationPhase::transferring) return true;
        if (link_.queued_bytes() >= kQueueBytes) return false;
        auto sent = send_some(*d.pages, pid, link_);
        if (!sent) return stay(*p, sent.error().what), true;
        d.bytes += sent->bytes;
        if (sent->last) d.state.advance(MigrationPhase::transferred);
        more |= !sent->last && link_.queued_bytes() < kQueueBytes;
        return sent->last;
    });
    return more;
}

// ---- the end of it ----

void OutgoingMigration::has_left(Process& p) {
    record_event(FlightEvent::migration_commit, p.pid.value);
    p.state.forget_guest();
    p.is_now(true, "");
    auto d = p.end_departure();
    p.moves++;
    p.untraced_before = false;
    requests_.tell_how_far(p.pid, d->bytes, steady_clock::now() - d->since);
    stats_.processes.push_back({p.pid.value, p.program, "left", "", 0, 0, 0, 0});
    for (auto& s : d->capture.image.threads)
        if (auto t = table_.thread(s.tid)) t->scheduling = s.scheduling;
    auto& lead = *table_.thread(HomeTid(p.pid.value));
    p.emptying = inherited_.keep(p.pid, d->capture.image, d->precopy.family());
    std::ranges::move(emptying(d->capture.kept, d->capture.image), std::back_inserter(p.emptying));
    p.still_watched = d->precopy.release_tracker();
    registry_.resume(p, Resumption::left_home);
    first_checkpoints_.on_departure(p, *d);
    signals_.tell_of_signals(p, d->signals);                       // ahead of the guest's next instruction
    if (p.stopped) link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, true});
    link_.send(FrameType::go_on, 0, KillFrame{p.pid});
    syscalls_.run_waiting(lead);
    if (p.stopped)
        for (auto& [tid, t] : p.threads) interrupt(*t);
}

// Whatever has been done for its journey is undone. Threads that are in the deputy's code come out of it as those of a
// process that has come home do.
void OutgoingMigration::stay_here(Process& p, const Reason& why) {
    bool half_way = std::ranges::any_of(p.threads, [](auto& t) { return t.second->call.state() == Thread::State::preparing; });
    if (half_way) {
        p.departure->given_up = why;
        return;
    }
    auto d = p.abort_departure();
    p.why = why.with_prefix(p.state.is_wanted_home() || why.cause == Cause::called_off ? "" : "it can't leave: ");
    // Behind those of its pages that are under way: none of them may be taken for one of its next journey.
    if ((d->state.phase() >= MigrationPhase::mapping || d->has_rooms) && !p.state.is_guest_gone())
        old_copies_.end_what_is_left(p, Link::Priority::bulk);
    p.state.forget_guest();
    auto& h = *p.homecoming;
    h.reason = p.why;
    h.image = std::move(d->capture.image);
    h.signals = std::move(d->signals);
    h.state.advance(MigrationPhase::resuming);
    h.lead = HomeTid(p.pid.value);
    h.vdso_at = d->capture.vdso;
    for (auto& s : h.image->threads) {
        if (auto t = table_.thread(s.tid); s.sleep_ns && t) t->sleeps_until = when_job_reads(d->monotonic) + nanoseconds(s.sleep_ns);
        put_back_in_interrupted_call(s);
    }
    registry_.resume(p, Resumption::stayed_home);
    std::vector<Thread*> in_blob;
    for (auto& [tid, t] : p.threads) {
        if (t->call.is_idle()) in_blob.push_back(t.get());
        if (t->call.state() != Thread::State::resting) continue;
        t->call.run_at_home();
        wait_on_at_home(*t);
        if (p.stopped) interrupt(*t);
        go_on_at_home(p, tid);
    }
    if (p.slots) {
        for (auto t : in_blob) restorer_.go_back(*t);
        return;
    }
    p.end_homecoming();                                          // none of them has got that far
    if (p.state.is_to_detach()) detacher_.detach_at_home(p);
}

// It can't make its slots: it has done nothing else yet.
void OutgoingMigration::take_back_lead(Thread& t, std::string_view why) {
    auto& p = *t.process;
    auto& d = *p.departure;
    auto& s = d.capture.image.threads.front();
    CallInjector calls(injector_, t.tid, tracee::syscall_instruction_at(d.capture.vdso));
    calls.call(SYS_munmap, OMX_BLOB_BASE, OMX_BLOB_BYTES);
    if (calls.is_gone()) return;
    if (auto set = p.trap_action ? trap_action_by_call(t, true) : true; set && !*set) return;
    tracee::set_registers(t.tid, s.regs);
    tracee::set_signal_mask(t.tid, s.blocked);
    tracee::die_with_supervisor(t.tid, false);
    p.mask_after_exec.reset();
    t.call.rest();
    stay(p, why);
}

void OutgoingMigration::join(MigrationRegistry& registry) {
    registry.add({
        .resume = [this](Process& p, Resumption how) {
            if (how == Resumption::came_home) keep_who_shares_files_with(p);
        },
        .forget = [this](Process& p, ProgramEnd) { breaks_away(p); }});
}

}  // namespace omx
