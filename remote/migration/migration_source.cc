// The way home. A guest reaches a call that only home can make: its threads come to rest where they are, its image
// goes home, and what has been its deputy becomes the whole process again and makes the call itself.
//
//   at rest   every thread is in a ptrace stop. A call that home was making for a thread stays in flight there (F19);
//             the thread has left it with -ERESTARTNOINTR and shows that in its registers. Calls in which both halves
//             act (clone, exec, mmap of a file) are over first.
//   leave     home is told. Everything that it had sent before its answer, let_come, is seen to by then.
//   capture   registers and the rest of each thread, the layout of memory, signals that wait.
//   pages     in bulk, when home has mapped everything.
//   kill      home has it all: what is left here ends unseen.
#include "remote/migration/migration_source.h"

#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>

#include "loader/dump/future_locks.h"
#include "loader/dump/guest_capture.h"
#include "loader/dump/shared_holes.h"
#include "loader/image/protection_keys.h"
#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/pages/send_pages.h"
#include "loader/tracing/resumed_call.h"
#include "loader/tracing/thread_steps.h"
#include "loader/vdso/leave_vdsos.h"
#include "protocol/base/masks.h"
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/base/node_log.h"
#include "remote/checkpoints/pages/checkpoint_source.h"
#include "remote/files/mappings/guest_limits.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/files/mappings/remote_accesses.h"
#include "remote/forwarding/island/site_rewriting.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/restorer.h"
#include "remote/migration/migration_destination.h"
#include "remote/process/records/guest_calls.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/homing.h"
#include "remote/process/records/stop_signals.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr uint64_t kCallBytes = 2;                     // of a system call instruction
constexpr size_t kQueueBytes = 4 << 20;

// Faults come again when the instruction is run again; a trap's is behind its thread.
bool is_fault(const siginfo_t& info) {
    switch (info.si_signo) {
        case SIGSEGV: case SIGBUS: case SIGFPE: case SIGILL: case SIGSYS: return info.si_code > 0;
        default: return false;
    }
}

}  // namespace

std::vector<uint64_t> shared_memory_of(HomePid pid) {
    std::vector<uint64_t> inodes;
    for (auto& e : maps_of(pid))
        if (is_shared_anonymous(e) || is_shared_file(e)) inodes.push_back(e.inode);
    return inodes;
}

// ---- to rest ----

static void leave_call_at_home(GuestThread&);
static std::vector<AddressRange> not_missed(const GuestProcess&);
static ThreadState state_of(GuestThread&);

void MigrationSource::bring_home(Process& p, const std::string& reason, const std::string& call) {
    if (p.homing && leaves_alone(p.homing->reason) && !call.empty()) return turn_home(*p.homing, reason, call);
    // Home may abort a move that nothing has forced, and the guest must not run on then.
    if (p.homing && p.homing->call.empty() && !call.empty()) p.homing->then = {reason, call};
    if (p.homing || p.killed || has_next_program(p.pid)) return;
    std::vector<HomePid> all{p.pid};
    // A parent in vfork can't come to rest before its child is gone; the child brings nobody along, nor is brought.
    bool has_company = !p.lender.value && guests_.processes().size() > 1;
    auto shared = has_company ? shared_memory_of(p.pid) : std::vector<uint64_t>();
    for (size_t i = 0; !shared.empty() && i < all.size(); i++)
        for (auto& [pid, other] : guests_.processes()) {
            if (other->killed || other->lender.value || has_next_program(pid)) continue;
            if (std::ranges::find(all, pid) != all.end() || (other->homing && other->homing->dies_of)) continue;
            auto theirs = shared_memory_of(pid);
            if (std::ranges::find_first_of(theirs, shared) == theirs.end()) continue;
            all.push_back(pid);
            shared.insert(shared.end(), theirs.begin(), theirs.end());
        }
    auto runs_elsewhere_too = [&](HomePid pid) { return shares_all_memory(*guests_.process(pid)); };
    bool others = std::ranges::any_of(all, runs_elsewhere_too);
    if (leaves_alone(reason) && (others || all.size() > 1)) {
        p.going_ahead.reset();
        return link_.send(FrameType::stays, 0, ImageDone{p.pid, "it shares memory with another process"});
    }
    if (others) return wait_to_be_alone(p, reason, call);
    for (auto pid : all) {
        auto& each = *guests_.process(pid);
        auto why = pid == p.pid ? reason : fmt::format("it shares memory with {}: {}", p.pid.value, reason);
        if (each.homing && each.homing->state.phase() != MigrationPhase::freezing) {              // it has left already
            // Or was to go to another node. It won't, as it has company, and comes home then: the others wait for it.
            if (leaves_alone(each.homing->reason) && !each.homing->then) each.homing->then.emplace(why, "");
            continue;
        }
        if (each.homing && !leaves_alone(each.homing->reason)) {
            each.homing->with = all;
            continue;
        }
        set_out(each, {.state{MigrationKind::source, pid}, .reason = why, .call = pid == p.pid ? call : "", .with = all});
    }
}

void MigrationSource::set_out(Process& p, Homing how) {
    OMX_CHECK(registry_.quiesce(p, how.state), "freezing a guest, which no component may refuse");
    p.homing = std::make_unique<Homing>(std::move(how));
    auto threads = p.threads;
    for (pid_t tid : threads)
        if (auto& t = *guests_.thread(HomeTid(tid)); !forget_ended_leader(t)) stop_for_home(t);
}

// It has executed at home already: all that is left here is on its way into the stub, and must get there.
bool MigrationSource::has_next_program(HomePid pid) const { return restorer_.restore_of(pid) != nullptr; }

// With another process that runs, or soon: several threads may have a vfork's child each. Its parent is another matter: it stands
// still, and who wants to have both run (CLONE_VM alone) does so at home.
bool MigrationSource::shares_all_memory(const Process& p) {
    return std::ranges::any_of(guests_.processes(), [&](auto& other) {
        auto& o = *other.second;
        return &o != &p && !o.killed && o.space == p.space && o.lender != p.pid && p.lender != o.pid;
    });
}

// At home each would have a copy of its own. So who is asked to come stays until the others have ended or execute other
// programs; who must, for a call that only home can make, can't go on.
void MigrationSource::wait_to_be_alone(Process& p, const std::string& reason, const std::string& call) {
    p.going_ahead.reset();
    if (call.empty()) return wait_to_be_alone_.push_back({p.pid, reason});
    if (!p.lost) p.lost.emplace(reason + ", but it can't come home: another process runs in its memory", call);
    kill_guest(p);
}

void MigrationSource::bring_who_is_alone() {
    for (auto& frame : std::exchange(wait_to_be_alone_, {}))
        if (guests_.process(frame.pid)) on_come(frame);
}

// A main thread that has ended while others live never stops again, and its end is told with theirs only.
bool MigrationSource::forget_ended_leader(Thread& t) {
    auto& p = *t.process;
    if (!t.exiting || t.call.is_pending() || t.tid.value != p.pid.value || guests_.living(p) == 0) return false;
    // Nothing tells of that moment either: its call has been let go on, and takes microseconds.
    while (!TaskStatus(t.tid).has_ended()) sched_yield();
    guests_.remove_thread(t.tid);
    return true;
}

// Home wants it, whatever it is doing.
void MigrationSource::on_come(const ComeFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p && clones_.is_cloning()) signals_.keep_until_born(frame);
    if (p && p->stage == Process::Stage::running) begin_way_home(*p, frame.reason);
}

void MigrationSource::stop_for_home(Thread& t) {
    if (t.call.current().nr == SYS_futex) return end_remote_wait(t, link_);                  // it rests when that is answered
    note_futex_wait(t);
    auto held = std::exchange(t.held, std::nullopt);                               // its process is frozen
    if (held && !t.lent_moment) return rest(t, *held);
    interrupt(t);
    // At the beginning of a wait, with arguments of ours. They are put back at its end, which comes at once (timekeeper.cc).
    if (held) tracee::request(held->request, t.tid);
    leave_call_at_home(t);
}

static void leave_call_at_home(GuestThread& t) {
    if (t.transfer || !t.call.may_be_left()) return;
    // The next node learns of CPU timers only from the image, so this one must see them come and go.
    auto nr = t.call.current().nr;
    auto& homing = t.process->homing;
    if ((nr == SYS_timer_create || nr == SYS_timer_delete) && homing && asks_for_relay(homing->reason)) return;
    t.call.leave();
    t.process->listener->answer(t.call.current().notification, -abi::kErestartNoIntr);
}

// Of a call that its thread makes on its way home. It could begin anew there, but for a program that waits it has begun: the alarm
// that it has set must not ring in front of it, while memory travels, and leave it waiting.
bool goes_ahead_home(const GuestThread& t, uint32_t nr, const CallArgs& args) {
    auto& h = *t.process->homing;
    if (signals_missed_by(t, nr, args)) return false;              // They travel in the image, so the call has to follow it.
    return h.state.phase() == MigrationPhase::freezing && !h.dies_of && may_block(nr, args) && place_of(nr, args).place == Place::forward;
}

void MigrationSource::begin_on_the_way(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    if (signal_comes_first(t, {.notification = notification, .nr = nr, .args = args})) {
        t.process->listener->answer(notification, -abi::kErestartNoIntr);
        return;
    }
    if (forwarder_.begins_long_transfer(t, {.notification = notification, .nr = nr, .args = args})) return;
    masks_.tell_mask(t);
    if (forwarder_.forward(t, notification, nr, args)) leave_call_at_home(t);
}

// A process that a guest on its way home has just made: it shares what its parent shares.
void MigrationSource::join_homing(Process& parent, Process& child) {
    if (!parent.homing || parent.homing->dies_of || child.lender.value || shared_memory_of(child.pid).empty()) return;
    if (leaves_alone(parent.homing->reason)) return;                 // home knows of the child, and has its parent stay
    auto all = parent.homing->with;
    all.push_back(child.pid);
    child.homing = std::make_unique<Homing>(Homing{.state{MigrationKind::source, child.pid}});
    child.homing->reason = fmt::format("it shares memory with {}: {}", parent.pid.value, parent.homing->reason);
    for (auto pid : all)
        if (auto p = guests_.process(pid); p && p->homing) p->homing->with = all;
}

// Instead of going on from a stop. A signal that was to be delivered goes home with it.
// Of what home has made its half, ours is made first.
void MigrationSource::rest(Thread& t, Resume how) {
    if (clones_.has_to_clone(t) || has_pending_remote_fault(t) || !leave_island(t)) {
        tracee::request(PTRACE_CONT, t.tid);
        return;
    }
    siginfo_t info{};
    user_regs_struct regs;
    bool comes = how.signal && tracee::signal_info(t.tid, info);
    if (tracee::registers(t.tid, regs) && begin_again_what_never_began(t, regs, info)) {
        tracee::set_registers(t.tid, regs);
        // Our interrupt has taken back a call before we saw it. It is made again, and we stop it then: see goes_ahead_home.
        bool may_go = !how.signal && !t.call.is_at_rest() && !t.process->frozen;
        if (may_go && goes_ahead_home(t, static_cast<uint32_t>(regs.orig_rax), call_arguments(regs)))
            return void(tracee::request(PTRACE_CONT, t.tid));
    }
    const bool stays_here = is_pause_by_node(*t.process, info) || is_of_nodes_cpu_limit(*t.process, info);
    if (comes && !is_fault(info) && !stays_here) t.undelivered.push_back({t.tid, info});
    t.call.rest();
    ask_to_leave(*t.process);
}

// Within a call, at its clone event say, its registers don't have the result yet, and what is put there is overwritten. So
// nobody is to stand still there.
void rest_behind_call(GuestThread& t) {
    interrupt(t);
    tracee::request(PTRACE_CONT, t.tid);
}

// Of a guest that has ended, or that executes another program: those who were to come with it don't wait for it.
void MigrationSource::stays_behind(Process& p, bool comes_later) {
    auto homing = std::move(p.homing);
    if (!homing) return;
    for (pid_t tid : p.threads)
        if (auto t = guests_.thread(HomeTid(tid))) t->call.resume();
    // A thread that executes a program takes over the number of a main thread that forget_ended_leader has dropped.
    if (!p.threads.contains(p.pid.value)) guests_.add_thread(p, HomeTid(p.pid.value)).exiting = true;
    for (auto& [pid, other] : guests_.processes()) {
        bool together = other->homing && std::ranges::find(other->homing->with, p.pid) != other->homing->with.end();
        if (together && !comes_later) ask_to_leave(*other);
    }
    if (std::ranges::none_of(guests_.processes(), [](auto& other) { return other.second->homing != nullptr; }))
        shared_sent_.clear();
}

void MigrationSource::ask_to_leave(Process& p) {
    auto at_rest = [&](HomePid pid) {
        auto each = guests_.process(pid);
        if (each && !each->killed && each->homing && each->homing->then && leaves_alone(each->homing->reason) && pid != p.pid) return false;    // see bring_home
        return !each || each->killed || !each->homing ||
               std::ranges::all_of(each->threads, [&](pid_t tid) { return guests_.thread(HomeTid(tid))->call.is_at_rest(); });
    };
    auto with = p.homing->with;
    if (!std::ranges::all_of(with, at_rest)) return;
    mappings_.tell_stores(p, SYS_exit_group, {});
    mappings_.look_for_done();                                           // at home nothing may be left of what it has unmapped
    for (auto pid : with) {
        auto each = guests_.process(pid);
        if (!each || each->killed || !each->homing || each->homing->state.phase() != MigrationPhase::freezing) continue;
        auto& h = *each->homing;
        h.state.advance(MigrationPhase::dumping);
        link_.send(FrameType::leave, 0, LeaveFrame{pid, h.reason, h.call, h.dies_of ? h.dies_of->tid : HomeTid(), anonymous_bytes(*each)});
        if (!setup_.owner.empty() && !asks_for_checkpoint(h.reason)) node_log(fmt::format("process {} of {} leaves: {}", pid.value, setup_.owner, h.reason));
    }
}

// Home's answer to a call that its thread has left already. What follows from it here does so for who stays, too (stays.cc): a
// descriptor number whose file has been closed, say, has another one's content next.
void MigrationSource::answer_at_rest(Thread& t, const GuestCall& call, const ReplyHead& head) {
    t.call.end();
    if (head.result >= 0 && !head.restart) forwarder_.after_call(t, call, head.result);
    t.call.keep_reply(head);
}

// ---- its image ----

void MigrationSource::on_let_come(const KillFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p || p->killed || !p->homing || p->homing->state.phase() != MigrationPhase::dumping) return;
    p->homing->state.advance(MigrationPhase::mapping);
    if (auto sent = send_home(*p); !sent) cannot_go_home(*p, sent.error().what);
}

// Who was only asked to, and alone, goes on here when home has agreed (stays.cc). Else it can be neither here nor there: it ends,
// with the reason. Who was to die dies here.
void MigrationSource::cannot_go_home(Process& p, std::string_view why) {
    OMX_DEBUG("{}: can't go home: {}", p.pid.value, why);
    if (TaskStatus(p.pid).pending() & bit(SIGKILL)) return;  // That is the cause, and `gone` will report it.
    auto& h = *p.homing;
    if (!h.dies_of && h.call.empty() && h.with.size() == 1)
        return link_.send(FrameType::stays, 0, ImageDone{p.pid, std::string(why)});
    if (p.homing->dies_of) p.dies_of = p.homing->dies_of->info.si_signo;
    else if (!p.lost)
        p.lost.emplace(fmt::format("{}, but it can't come home: {}", p.homing->reason, why), p.homing->call);
    kill_guest(p);
}

// The image must show the thread in front of the rest.
static void settle_long_transfer(GuestThread& t) {
    auto answer = t.call.kept_reply();
    user_regs_struct regs{};
    if (!answer || answer->restart || !fills_frame(answer->result) || !tracee::registers(t.tid, regs)) return;
    auto nr = static_cast<uint32_t>(regs.orig_rax);
    take_answer(answer, regs);
    enter_rest(t, nr, regs);
    tracee::set_registers(t.tid, regs);
    t.call.drop_kept_reply();
}

Status MigrationSource::send_home(Process& p) {
    HomeTid through(*p.threads.begin());
    if (p.frames_in_nodes_layout && !p.homing->dies_of) return fail("a signal handler has interrupted it while it used registers that only this node has");
    OMX_TRY(registry_.quiesce(p, p.homing->state));
    p.memory.through(through);                         // the thread that it was last reached by may have ended
    restore_sites(guests_, p);
    for (pid_t tid : p.threads) settle_long_transfer(*guests_.thread(HomeTid(tid)));
    p.homing->monotonic = clocks_.monotonic(), p.homing->since = std::chrono::steady_clock::now();
    std::vector<HomeTid> threads(p.threads.begin(), p.threads.end());
    auto& last = p.homing->dies_of;
    if (last && is_fault(last->info)) std::erase(threads, last->tid);        // it gets no further
    auto has_run = OMX_VALUE(step_out_of_vdsos(threads, p.vdsos));
    if (has_run) mappings_.tell_stores(p, SYS_exit_group, {});
    auto capture = OMX_VALUE(capture_guest(p.pid, through, [this](FileId id) { return mappings_.file_of(id); }, not_missed(p),
                                 p.homing->dies_of ? Sharing::ends : Sharing::goes_on));
    auto& image = capture.image;
    for (bool leader : {true, false})
        for (pid_t tid : p.threads)
            if ((tid == p.pid.value) == leader) image.threads.push_back(state_of(*guests_.thread(HomeTid(tid))));
    for (auto& s : image.threads) {
        auto& stood = p.homing->stood.emplace_back(StoodStill{.tid = s.tid, .blocked = s.blocked});
        tracee::registers(s.tid, stood.regs);
        take_answer(guests_.thread(s.tid)->call.kept_reply(), stood.regs);
    }
    image.borrows = guests_.process(p.lender) != nullptr;
    image.handled = TaskStatus(through).mask("SigCgt");
    if (asks_for_checkpoint(p.homing->reason)) report_handlers(p, image);
    collect_pending(p, image);
    timekeeper_.collect_cpu_timers(p, image);
    OMX_TRY(ask_the_kernel(p, capture));
    OMX_TRY(setup_.cpu.convert_leaving(image, !asks_for_relay(p.homing->reason)));
    std::vector<AddressRange> in_place;
    p.homing->ahead = std::move(p.going_ahead);        // which watches it until all has gone
    if (auto& ahead = p.homing->ahead; ahead && ahead->reason == p.homing->reason)
        in_place = ahead->copy.settle(capture.own, capture.watched, image.regions);
    p.homing->own = std::move(capture.own);
    p.homing->regions = image.regions;
    p.homing->files = image.files;
    Bytes body = to_bytes(image);
    if (body.size() > kMaxFrameBytes / 2) return fail("its memory has too many pieces");
    timekeeper_.tell_use(p);
    link_.send(FrameType::homecoming, 0, HomecomingFrame{p.pid, p.homing->monotonic, std::move(in_place), View(body)});
    return {};
}

// What we have mapped in it and nothing of it leads to any more. (Our vDSO goes along: the program has pointers to it.)
static std::vector<AddressRange> not_missed(const GuestProcess& p) {
    auto leads_to = [&](const AddressRange& r, uint64_t at) { return r.start <= at && at < r.end; };
    std::vector<AddressRange> ranges;
    for (auto& r : p.ours)
        if (leads_to(r, p.system_call) || leads_to(r, p.clocks) || leads_to(r, OMX_ISLAND_BASE)) ranges.push_back(r);
    return ranges;
}

// Of a call that home has answered when its thread had left it.
void take_answer(const std::optional<ReplyHead>& answer, user_regs_struct& regs) {
    if (!answer) return;
    regs.rax = static_cast<uint64_t>(answer->restart ? -int64_t{answer->restart} : answer->result);
    if (!answer->restart) regs.orig_rax = ~uint64_t{0};
}

// It has been made to begin anew. But a signal that waits may be all that it would have waited for.
void end_what_never_began(GuestThread& t, user_regs_struct& regs) {
    bool in_call = static_cast<int64_t>(regs.orig_rax) >= 0;
    if (!in_call || static_cast<int64_t>(regs.rax) != -abi::kErestartNoIntr) return;
    int how = restart_of_not_begun(t, static_cast<uint32_t>(regs.orig_rax), call_arguments(regs));
    regs.rax = static_cast<uint64_t>(-int64_t{how});
}

// Registers and all that the kernel tells of a stopped thread.
static ThreadState state_of(GuestThread& t) {
    auto s = read_thread(t.tid);
    s.call = t.call.left_unanswered();
    s.more_signals = t.more_signals;
    take_answer(t.call.kept_reply(), s.regs);
    become_what_was_masked(t, s.regs);
    put_into_call(t, s.regs);
    // A wait that this kernel would resume by itself: home's begins it anew, unless a handler ends it with EINTR or it is
    // a sleep of which we know what is left.
    bool in_call = static_cast<int64_t>(s.regs.orig_rax) >= 0;
    if (in_call && static_cast<int64_t>(s.regs.rax) == -abi::kErestartBlock) {
        s.regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
        rest_of_sleep(t, s);
    }
    end_what_never_began(t, s.regs);                   // or home knows better
    t.process->memory.through(t.tid);
    if (s.regs.orig_rax == SYS_restart_syscall) s.regs.orig_rax = resumed_call(s.regs, t.process->memory).value_or(SYS_restart_syscall);
    write_outputs_of_interrupted_call(t, s.regs);
    abort_restartable_sequence(s, t.process->memory);
    if (auto& area = t.unregistered_rseq; area.address) s.rseq = area.address, s.rseq_size = area.size, s.rseq_signature = area.signature;
    return s;
}

// Signals that were sent here and that no thread has taken.
void MigrationSource::collect_pending(Process& p, Image& image) {
    if (p.homing->dies_of) return image.pending.push_back(*p.homing->dies_of);
    auto add = [&](HomeTid of, siginfo_t info) {
        if (is_for_node_only(p, info) || is_pause_by_node(p, info) || is_of_nodes_cpu_limit(p, info)) return;
        const bool is_from_home = real_siginfo(p, of, info) == SignalSource::home;
        // The calls of ask_the_kernel consume a pending SIGTRAP, so an aborted migration has to send it again.
        if (info.si_signo == SIGTRAP) guests_.thread(of.value ? of : HomeTid(*p.threads.begin()))->undelivered.push_back({of, info});
        else if (is_from_home) p.homing->signals.push_back({of, info});
        image.pending.push_back({of, info});
    };
    for (pid_t tid : p.threads) {                      // in the order in which they would be handled
        auto& t = *guests_.thread(HomeTid(tid));
        for (auto& s : t.undelivered) image.pending.push_back(s);
        // Our interrupt can overtake a fault, such as that of a trapped CPUID. The kernel never leaves a fault blocked.
        uint64_t blocked = 0;
        tracee::signal_mask(t.tid, blocked);
        for (auto& info : queued_signals(t.tid, SignalQueue::of_thread))
            if (!is_fault(info) || (blocked & bit(info.si_signo))) add(t.tid, info);
    }
    for (auto& info : queued_signals(HomeTid(*p.threads.begin()), SignalQueue::of_process)) add(HomeTid(), info);
    p.signals.clear();                                 // what the kernel doesn't have, nobody waits for
}

// What only the process itself can ask: where its heap ends, each thread's alternate stack and exit word.
Status MigrationSource::ask_the_kernel(Process& p, GuestCapture& capture) {
    auto& image = capture.image;
    if (!p.system_call || !capture.scratch) return fail("it has no memory that could be written to");
    auto first = injector_for(HomeTid(*p.threads.begin()), p);
    first.use_scratch(capture.scratch);
    const auto before = first.get<std::array<std::byte, sizeof(ThreadAnswers)>>();
    OMX_TRY(first.status());
    if (auto brk = first.call(SYS_brk, 0); brk > 0) image.mm.brk = std::max(image.mm.start_brk, static_cast<uint64_t>(brk));
    image.keys = keys_told(first.call_all(asking_for_keys()));
    if (p.locks_future) image.locks_future = ask_for_future_locks(first, p.locks_future);
    if (may_have_holes(image)) take_parts(capture.own, ask_for_holes(first));
    for (auto& s : image.threads) {
        auto thread = injector_for(s.tid, p);
        thread.call_all(asking_about_thread(capture.scratch));
        OMX_TRY(thread.status());
        note_answers(s, first.get<ThreadAnswers>());
    }
    first.put(before);
    return first.status();
}

// By the child of a vfork that has gone home, into the memory that its parent will go on with here; or by calls that were over
// while it was on its way here.
void MigrationSource::on_written(const PagesFrame& pages) {
    auto p = guests_.process(pages.pid);
    bool stands = p && (p->arrival || (p->homing && p->homing->state.phase() == MigrationPhase::transferred));
    if (!stands || p->killed) return;
    p->memory.through(HomeTid(*p->threads.begin()));
    if (!p->memory.write_forced(GuestAddr(pages.address), pages.data))
        OMX_DEBUG("{}: {:x} can't be written", pages.pid.value, pages.address);
}

// ---- its pages ----

// Of files that home can't map, everything travels.
void MigrationSource::on_ready(const ReadyFrame& ready) {
    auto p = guests_.process(ready.pid);
    if (!p || p->killed || !p->homing || p->homing->state.phase() != MigrationPhase::mapping) return;
    auto& h = *p->homing;
    for (auto& g : h.regions) {
        bool whole = g.file >= 0 && std::ranges::find(ready.whole, static_cast<uint32_t>(g.file)) != ready.whole.end();
        if (!whole) continue;
        auto& key = h.files[static_cast<size_t>(g.file)];
        bool holes = std::ranges::any_of(p->space->files(), [&](auto& f) { return f->key().same_content(key); });
        if (holes) return cannot_go_home(*p, "a big file that it maps can't be opened at home any more");
        std::erase_if(h.own, [&](auto& r) { return r.start == g.start; });
        h.own.push_back({g.start, g.end, true});
    }
    // One of them may run, and write to what they share at home, before the others' turn comes. Who goes elsewhere goes alone.
    // So does the child of a vfork: home may have dropped its copy long before the parent comes.
    if (!leaves_alone(h.reason) && !p->lender.value) leave_out_sent(h.own, h.regions, h.files, shared_sent_);
    if (h.home) h.home->compare_held(h.own);
    if (auto begun = asks_for_checkpoint(h.reason) ? checkpoints_.begin_pass(*p) : Status(); !begun) return cannot_go_home(*p, begun.error().what);
    auto pages = PageSource::open(HomeTid(*p->threads.begin()), std::move(h.own));
    if (!pages) return cannot_go_home(*p, pages.error().what);
    if (p->lender.value) pages->skip_vanished_pages();
    // A dying thread clears its id in memory, which can still be read while other threads hold it.
    pages->check_at_end([threads = p->threads]() -> Status {
        uint64_t mask = 0;
        auto is_stopped = [&](pid_t tid) { return tracee::signal_mask(HomeTid(tid), mask); };
        return std::ranges::all_of(threads, is_stopped) ? Status() : fail("it was killed while its memory was read");
    });
    h.pages = std::move(*pages);
    h.state.advance(MigrationPhase::transferring);
    sending_.push_back(p->pid);
    send_pages();
}

bool MigrationSource::is_held_back(const Process& p) {
    return p.holds_pages_back || (&way_of_pages(p) != &link_ && way_of_pages(p).queued_bytes() >= kQueueBytes);
}

// In every turn of the loop some, unless the link is full. One after the other: what they share comes with the first, and
// the others go on at home as soon as their own is there.
void MigrationSource::send_pages() {
    for (auto pid : decltype(sending_)(sending_)) {
        auto p = guests_.process(pid);
        if (p && is_held_back(*p)) continue;                       // it goes alone, so others may overtake it
        if (p && p->homing && !p->killed && p->homing->state.phase() == MigrationPhase::transferring) {
            auto& way = way_of_pages(*p);
            if (way.queued_bytes() >= kQueueBytes) return;
            auto& pages = *p->homing->pages;
            auto was_last = asks_for_checkpoint(p->homing->reason) ? checkpoints_.send_some(*p, pages) : [&]() -> Result<bool> {
                auto sent = send_some(pages, pid, way, FrameType::pages, [&] { tell_what_passed(*p); });
                return sent ? Result<bool>(sent->last) : std::unexpected(sent.error());
            }();
            if (!was_last) cannot_go_home(*p, was_last.error().what);
            else if (!*was_last) return tell_what_passed(*p, 1 << 20);
            else p->homing->state.advance(MigrationPhase::transferred);
        }
        std::erase(sending_, pid);
    }
}

bool MigrationSource::can_send_pages() {
    for (auto pid : sending_)
        if (auto p = guests_.process(pid); p && !is_held_back(*p)) return way_of_pages(*p).queued_bytes() == 0;
    return false;
}

}  // namespace omx
