// A signal that reached a deputy is seen here before the deputy sees it. The deputy's dispositions and mask mirror the
// guest's, so its kernel state says what the signal means.
#include "supervisor/forwarding/signals/signal_router.h"
#include "loader/tracing/thread_steps.h"
#include "supervisor/process/blocked_calls/guarded_rest.h"

#include <sys/syscall.h>

#include <algorithm>
#include <csignal>

#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/vdso/clock_calls.h"
#include "loader/vdso/rest_call.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/base/masks.h"
#include "protocol/syscalls/judges.h"
#include "protocol/wire/fatal_signal.h"
#include "supervisor/base/os/soft_cpu_limit.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/checkpoints/guard/protections.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/forwarding/signals/fatal_signals.h"
#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/process/records/dispositions.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tripwires/leave_checks.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr uint16_t kRestartNoHand = 514;  // ERESTARTNOHAND: EINTR if a handler runs

// A call may let several signals through at once. Natively the handler of the first has its mask before the kernel chooses the next, and
// what that blocks stays pending. So the others are blocked here until the node has told that mask (remote/forwarding/signals/pending.cc). Gives the deputy's
// mask then; nullopt: there are none. Timers and storms of one kind don't count: their guest would do nothing but ask for the next.
std::optional<uint64_t> block_those_behind(const DeputyThread& t, const siginfo_t& first) {
    constexpr size_t kLookedAt = 64;
    if (!t.call.runs_guest_call() || t.call.active()->made_again) return std::nullopt;
    if (t.call.active()->call.nr != SYS_rt_sigprocmask && !has_own_mask(t.call.active()->call.nr)) return std::nullopt;
    uint64_t behind = 0, mask = 0;
    for (auto queue : {SignalQueue::of_thread, SignalQueue::of_process})
        for (auto& s : queued_signals(t.tid, queue, kLookedAt)) {
            bool storms = s.si_signo == first.si_signo && s.si_signo < kFirstRealTime && s.si_code == first.si_code && s.si_code != SI_QUEUE;
            if (!storms && s.si_code != SI_TIMER && s.si_code != SI_KERNEL) behind |= bit(s.si_signo);
        }
    if (behind) behind &= ~(TaskStatus(t.tid).mask("SigBlk") | kNeverBlocked | bit(SIGTRAP));
    if (!behind || !tracee::signal_mask(t.tid, mask) || !tracee::set_signal_mask(t.tid, mask | behind)) return std::nullopt;
    return mask | behind;
}

// Between the kernel's decision to make an interrupted call again and that call a signal's handler would run and end
// nothing. Natively the thread would never have been there: it is put back into its call. But who has been woken from his
// wait for the child that this tells of makes it again.
void end_what_begins_again(DeputyThread& t, const siginfo_t& met) {
    auto& at = t.interrupted_at;
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    auto meant = [](uint64_t result) {
        auto code = -static_cast<int64_t>(result);
        return code == abi::kErestartSys || code == abi::kErestartNoHand || code == abi::kErestartBlock;
    };
    bool in_call = static_cast<int64_t>(regs.orig_rax) >= 0 && meant(regs.rax);
    bool resumes = regs.rax == SYS_restart_syscall;                // of a sleep, or another wait with a time-out
    bool in_front = meant(at.rax) && regs.rip + 2 == at.rip && (regs.rax == at.orig_rax || resumes);
    auto nr = static_cast<uint32_t>(in_call ? regs.orig_rax : regs.rax);
    bool returns = waits_for_child(nr, call_arguments(regs), met);
    if (returns ? !in_call : !in_front) return;
    if (returns) regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoIntr});
    else regs.rip = at.rip, regs.rax = at.rax, regs.orig_rax = at.orig_rax;
    tracee::set_registers(t.tid, regs);
}

// A thread that has come home in a frame is not watched as a long write.
void end_rest_call_at_home(const DeputyThread& t) {
    user_regs_struct regs;
    if (!t.process->vdsos || !tracee::registers(t.tid, regs)) return;
    TraceeMemory memory(t.tid);
    if (end_rest_call(regs, t.process->vdsos->ours.start, memory)) tracee::set_registers(t.tid, regs);
}

// Whoever has woken it before: it makes its wait again, and finds that child.
bool returns_with_child(const DeputyThread& t, const siginfo_t& info) {
    return t.call.runs_guest_call() &&
           waits_for_child(t.call.active()->call.nr, t.call.active()->call.guest, info);
}

// A timer's next signal may be due before the last one has left: then a deputy would go from one stop to the next and
// make no call any more, and nobody else's stop would be seen. So a call that has met many ends first, with the signal
// blocked, and a deputy without a call that has sent many waits until the node has them. Natively one would be pending
// meanwhile, and the timer would count the others. (Queued real-time signals are each somebody's: they all come before
// the call returns.)
void resume_behind(DeputyThread& t, const siginfo_t& info, bool node_is_silent) {
    constexpr unsigned kMany = 16;
    bool merges = info.si_signo < kFirstRealTime || info.si_code == SI_TIMER;
    bool calls = t.call.is_posted();
    t.parked = merges && !calls && t.process->signals_in_flight.count() > kMany && !(node_is_silent && is_to_end_or_stop(t));
    if (t.parked) return;
    uint64_t bit = uint64_t{1} << (info.si_signo - 1), mask = 0;
    t.signals_met += calls;
    if (merges && calls && t.signals_met > kMany && tracee::signal_mask(t.tid, mask)) {
        tracee::set_signal_mask(t.tid, mask | bit);
        t.blocked_for_call |= bit;
    }
    tracee::resume(t.tid);
}

// The C library's thread for SIGEV_THREAD timers blocks their signal from its start, but its deputy learns that only
// with its first call. The kernel queues a signal again if the tracer has blocked it at its delivery stop.
bool defers_timer_thread_signal(const DeputyThread& t, const siginfo_t& info) {
    uint64_t mask = 0;
    if (info.si_signo != kFirstRealTime || info.si_code != SI_TIMER || t.process->threads.size() == 1) return false;
    if (!tracee::signal_mask(t.tid, mask) || !tracee::set_signal_mask(t.tid, mask | bit(info.si_signo))) return false;
    tracee::resume(t.tid, info.si_signo);
    return true;
}

// The first pending signal that the thread does not block and that has this effect, or 0.
int pending_signal(const DeputyThread& t, Disposition effect) {
    TaskStatus status(t.tid);
    uint64_t pending = status.pending() & ~status.mask("SigBlk");
    for (int signal = 1; signal <= 64; signal++)
        if (pending & bit(signal) && disposition(*t.process, signal) == effect) return signal;
    return 0;
}
}  // namespace

bool is_to_end_or_stop(const DeputyThread& t) {
    return pending_signal(t, Disposition::fatal) || pending_signal(t, Disposition::stops);
}

int SignalRouter::fatal_signal_in_flight(Process& p) const {
    const auto sent = fatal_signals_in_flight_.find(p.pid);
    if (sent != fatal_signals_in_flight_.end()) return sent->second;
    if (!p.homecoming) return 0;
    for (const auto& waiting : p.homecoming->signals)
        if (disposition(p, waiting.info.si_signo) == Disposition::fatal) return waiting.info.si_signo;
    return 0;
}

int SignalRouter::signal_that_ends(Process& p) {
    if (const int signal = fatal_signal_in_flight(p)) return signal;
    // Its deputy stands behind an exec, where it takes no signal.
    if (auto t = table_.thread(HomeTid(p.pid.value)); t && p.state.is_held_at_exec()) return pending_signal(*t, Disposition::fatal);
    auto sent = core_signals_.find(p.pid);
    bool waits = p.state.is_core_signal_sent() && sent != core_signals_.end() && disposition(p, sent->second) == Disposition::fatal;
    return waits ? sent->second : 0;
}

// Not at what is done ahead of its guest's call, or behind it.
bool is_at_guests_own(const DeputyThread& t, const user_regs_struct& regs) {
    return regs.r14 == SlotMemory::slot_address(t.slot).value + OMX_OPS + t.call.active()->guest_op * sizeof(SlotOp);
}

// A long write to a file that has not begun may do so in front of the handler: see sink_of_long_write.
static bool may_write_first(const DeputyThread& t) {
    if (!t.call.runs_guest_call() || t.call.active()->woken || t.told.have_files_to_open()) return false;
    auto& call = t.call.active()->call;
    user_regs_struct regs;
    return sink_of_long_write(t, call.nr, call.guest, call.in_bytes) == Sink::file && tracee::registers(t.tid, regs) &&
           !(is_at_guests_own(t, regs) && regs.rip == blob_address(omx_blob_called));
}

// The handler may return on another machine.
bool SignalRouter::reads_clock_first(Thread& t, int signal) {
    auto& p = *t.process;
    user_regs_struct regs;
    if (!t.call.is_at_home() || p.fresh || p.borrowed || !tracee::registers(t.tid, regs)) return false;
    if (!p.vdsos) p.vdsos = vdsos_of(t.tid);
    if (!p.vdsos->hold(regs)) return false;
    // A step would reset an ignored SIGTRAP. A move then looks for the handler's frame instead.
    if (TaskStatus(t.tid).mask("SigIgn") & bit(SIGTRAP)) {
        p.untraced_before = true;
        return false;
    }
    if (signal >= kFirstRealTime) {
        bool lives = step_out_keeping_signal(t.tid, regs, *p.vdsos);
        if (lives && t.to_stop) tracee::interrupt(t.tid);
        return !lives;
    }
    auto before = step_out_before_handler(t.tid, signal, regs, *p.vdsos);
    if (!before || *before == kEnds) return before.has_value();
    if (t.to_stop) tracee::interrupt(t.tid);           // a step has taken it along: see ask_to_stop_again
    siginfo_t info{};
    if (*before && tracee::signal_info(t.tid, info)) on_signal(t.tid, info);
    else go_on_at_home(p, t.tid);
    return true;
}

static void leave_clock_call_at_home(const DeputyThread& t) {
    const auto& vdsos = t.process->vdsos;
    user_regs_struct regs{};
    if (!t.call.is_at_home() || !vdsos || !vdsos->ours.start || !tracee::registers(t.tid, regs)) return;
    TraceeMemory memory(t.tid);
    if (leave_clock_call(regs, vdsos->ours.start, memory)) tracee::set_registers(t.tid, regs);
}

// A shell gets most of its SIGCHLDs behind one of these calls. They have ended, so nothing depends on the signal's
// action, which is slow to read.
static bool interrupts_nothing(const DeputyThread& t) {
    auto& vdsos = t.process->vdsos;
    user_regs_struct regs;
    if (!t.call.is_at_home() || t.long_write || t.sleeps_here || !vdsos || !tracee::registers(t.tid, regs)) return false;
    if (t.process->tripwires && t.process->tripwires->has_check_at(regs.rip)) return false;
    auto result = static_cast<int64_t>(regs.rax);
    bool has_ended = regs.orig_rax == SYS_wait4 ? result >= 0
                                                : (regs.orig_rax == SYS_rt_sigprocmask || regs.orig_rax == SYS_read) && result == 0;
    return has_ended && is_64_bit(regs) && (regs.rip < vdsos->ours.start || regs.rip >= vdsos->ours.end);
}

static void show_as_the_kernels(HomeTid tid, siginfo_t info) {
    as_the_kernels(info);
    tracee::set_signal_info(tid, info);
}

void SignalRouter::on_signal(HomeTid tid, const siginfo_t& info) {
    int signal = info.si_signo;
    auto& t = *table_.thread(tid);
    auto& p = *t.process;
    if (auto rest = t.call.is_at_home() ? answer_announcement(t, info) : std::nullopt) return go_on_at_home(p, tid, *rest);
    p.signalled_at = steady_clock::now();
    bool on_the_way = (p.homecoming || p.departure) && !t.call.is_at_home();
    // The kernel drops this only for an init that is not traced.
    bool spares_init = signal == SIGSTOP && info.si_pid != 0 && p.ids.is_init();
    if (!p.state.is_remote() && !on_the_way) {
        if (spares_init) return wait_on_at_home(t), go_on_at_home(p, tid);
        if (signal == SIGCHLD && interrupts_nothing(t)) return t.interrupted_at = {}, go_on_at_home(p, tid, signal);
        if (holds_trap_until_all_are_home(p, tid, signal)) return;
        if (stands_for_kernels(info)) show_as_the_kernels(tid, info);
        auto meaning = disposition(p, signal);
        if (meaning == Disposition::handled && (!leave_checks_before_handler(t, info) || reads_clock_first(t, signal))) return;
        if (meaning == Disposition::fatal && dies_when_all_are_home(p, tid, signal)) return;
        if (meaning == Disposition::fatal && p.watch.forces_exit) return deliver_fatal_signal(p, tid, signal);
        if (meaning == Disposition::fatal && leaves_core(signal)) p.state.dump_core(signal);
        // A detach that has waited for the write needs another stop.
        if (meaning != Disposition::ignored && t.long_write && may_be_let_go(p)) interrupt(t);
        if (meaning != Disposition::ignored) end_long_write(t), t.sleeps_here.reset();
        if (signal != SIGCONT && meaning == Disposition::ignored) wait_on_at_home(t);
        else end_what_begins_again(t, info);
        if (meaning == Disposition::handled) t.interrupted_at = {};
        if (meaning == Disposition::handled) end_rest_call_at_home(t);
        if (meaning == Disposition::handled) leave_clock_call_at_home(t);
        return go_on_at_home(p, tid, signal);
    }
    if (on_the_way && p.homecoming && p.homecoming->dies.value) {                 // of another one
        tracee::resume(tid);
        return;
    }
    auto is_that_child = [&](auto& unseen) { return unseen.second == std::pair(p.pid, info.si_pid); };
    if (spares_init || (signal == SIGCHLD && info.si_code > 0 && std::erase_if(unseen_, is_that_child))) {
        wait_on(t, signal);
        tracee::resume(tid);
        return;
    }
    // A thread may have left home in the middle of an announcement.
    auto meaning = is_announcement(info) ? Disposition::ignored : disposition(p, signal);
    if (p.state.is_exiting() || (p.state.is_guest_gone() && !p.state.is_recovering())) {
        // The handler's address means nothing in a deputy: only what kills by default may pass.
        if (meaning == Disposition::fatal) return deliver_fatal_signal(p, tid, signal);
        tracee::resume(tid);
        return;
    }
    if (meaning == Disposition::fatal && defers_timer_thread_signal(t, info)) return;
    uint64_t frame_id = 0;
    switch (meaning) {
        case Disposition::ignored:
            wait_on(t, signal);
            tracee::resume(tid);
            return;  // the kernel restarts what it interrupted
        case Disposition::stops:
            tracee::resume(tid, signal);
            return;  // the group stop that follows is another event
        case Disposition::fatal:
            if (session_.is_up() && may_leave_core(p, signal)) {  // it is as deadly there
                std::erase_if(core_signals_, [this](auto& each) { return !table_.process(each.first); });
                core_signals_[p.pid] = signal;
                session_.silence().expect_answer();
                break;
            }
            if (session_.is_up() && guest_may_block(t, signal)) {
                frame_id = kFatalSignal;
                session_.silence().expect_answer();
                break;
            }
            if (p.state.has_guest()) return kill_guest_first(p, tid, signal);
            if (p.state.is_guest_gone()) p.state.begin_exit(), leave_no_core(p);
            return deliver_fatal_signal(p, tid, signal);  // its memory is home, nothing of its guest runs any more
        case Disposition::handled:
            break;
    }
    if (on_the_way) {
        // Signals wait here meanwhile. When others of its threads run at home already, it is this one's.
        auto& signals = p.homecoming ? p.homecoming->signals : p.departure->signals;
        signals.push_back({info.si_code == SI_TKILL || !p.state.is_remote() ? tid : HomeTid(), info});
        if (!returns_with_child(t, info)) interrupt_call(t);
    } else if (t.interrupted) {
        t.met_on_its_way.push_back(info);              // its guest stands in front of that call still
    } else {
        Link::Together together(link_);
        auto mask = block_those_behind(t, info);
        if (mask && session_.is_up()) link_.send(FrameType::mask, 0, MaskFrame{tid, *mask});
        deliver_to_guest(t, info, frame_id);
        if (auto aside = t.call.aside(); aside && !waits_for_child(aside->call.nr, aside->call.guest, info))
            syscalls_.reply(t, {-EINTR, aside->restart});
        if (!returns_with_child(t, info)) {
            if (!may_write_first(t)) interrupt_call(t);
            syscalls_.interrupt_waiting(t);
        }
    }
    resume_behind(t, info, session_.silence().is_silent());
}

// At the stop that ends its call, or at the first one of what the call has made. A mask that the call, or its guest ahead of it, has set is right.
void unblock_after_call(const DeputyThread& caller, HomeTid tid) {
    uint64_t mask = 0;
    if (!caller.blocked_for_call || !tracee::signal_mask(tid, mask)) return;
    auto& made = caller.process->slots->slot(caller.slot).ops[caller.call.active() ? caller.call.active()->guest_op : 0];
    auto told = caller.told.posted_mask();
    if (!told && made.nr == SYS_rt_sigprocmask && made.args[0] == SIG_SETMASK) return;
    tracee::set_signal_mask(tid, mask & ~(caller.blocked_for_call & ~told.value_or(0)));
}

// Another one, that is to interrupt the call.
bool handled_signal_waits(const DeputyThread& t) {
    TaskStatus status(t.tid);
    uint64_t waits = status.pending() & ~status.mask("SigBlk") & ~status.mask("SigIgn");
    if (!waits) return false;
    auto handled = status.mask("SigCgt");
    for (int signal = 1; signal <= 64; signal++) {
        uint64_t bit = uint64_t{1} << (signal - 1);
        if (waits & bit && (handled & bit || !ignored_by_default(signal))) return true;
    }
    return false;
}

// Ahead of the reply of the call it interrupts, because the link is ordered.
void SignalRouter::deliver_to_guest(Thread& t, const siginfo_t& info, uint64_t frame_id) {
    t.interrupted_wait.forget();                   // the handler ends that wait
    protections_.retain(*t.process, t.tid, info);
    if (!session_.is_up() || t.process->state.is_guest_gone()) return;
    mappings_.tell_shared();
    link_.send(FrameType::signal, frame_id, SignalFrame{t.process->pid, t.tid, info});
    // Its answer tells that the node has the signal; what the guest calls until then doesn't know of it (see on_call).
    t.process->signals_in_flight.add(info.si_signo);
    if (frame_id == kFatalSignal) fatal_signals_in_flight_.emplace(t.process->pid, info.si_signo);
    link_.send(FrameType::ping, frame_id, KillFrame{t.process->pid});
    session_.silence().expect_answer();
}

// ---- signals that guests send ----

namespace {
// True while a thread has yet to be seen at its delivery stop with a signal that it doesn't block. Not if that can be
// long in coming: then natively nobody waits for it either.
bool will_be_delivered(const DeputyThread& t) {
    auto& p = *t.process;
    if (!p.state.has_guest() || p.state.is_ending() || p.stopped) return false;
    if (t.call.has_ended()) return false;
    TaskStatus status(t.tid);
    return status.pending() & ~status.mask("SigBlk") && status.state() != 'D';
}

bool will_be_delivered_to_one(const DeputyProcess& p) {
    return std::ranges::any_of(p.threads, [](auto& t) { return will_be_delivered(*t.second); });
}

// What is pending for a whole process any of its threads tells: of hundreds not each is asked then.
bool process_will_get_one(const DeputyProcess& p) {
    return p.state.is_remote() && TaskStatus(p.pid).mask("ShdPnd") && will_be_delivered_to_one(p);
}
}  // namespace

// Whether the call's signals are still to be seen at deputies of this job.
bool SignalRouter::signal_on_its_way(const PidView& of_sender, const HomeCall& call) {
    auto number = [&](int i) { return of_sender.find(static_cast<pid_t>(call.guest[i])).value; };
    switch (call.nr) {
        case SYS_tkill:
        case SYS_tgkill:
        case SYS_rt_tgsigqueueinfo: {
            auto to = table_.thread(HomeTid(number(call.nr == SYS_tkill ? 0 : 1)));
            return to && will_be_delivered(*to);
        }
        case SYS_kill:
        case SYS_rt_sigqueueinfo:
            if (auto to = table_.process(HomePid(number(0)))) return process_will_get_one(*to);
            return number(0) <= 0 && std::ranges::any_of(table_.processes(), [](auto& p) { return process_will_get_one(*p.second); });
        default:
            return std::ranges::any_of(table_.processes(), [](auto& p) { return will_be_delivered_to_one(*p.second); });
    }
}

// When kill() returns, the signal is pending, and who gets it acts on it before anything that the sender does next. The
// sender may tell through memory that guests share: so it goes on when the signal is on the link, not before.
std::vector<HomeTid> SignalRouter::senders_to_answer() {
    std::vector<HomeTid> done;
    for (auto tid : senders_) {
        auto t = table_.thread(tid);
        if (!t || !t->call.holds_reply() || !signal_on_its_way(t->process->ids, t->call.active()->call)) done.push_back(tid);
    }
    return done;
}

void SignalRouter::answer_senders(const std::vector<HomeTid>& done) {
    for (auto tid : done) {
        std::erase(senders_, tid);
        auto t = table_.thread(tid);
        if (!t || !t->call.holds_reply()) continue;
        auto head = *t->call.release_reply();
        // Of a process on its way home the reply is no frame: see finish_call_at_home.
        if (!t->call.is_idle() || t->process->state.is_exiting() || t->process->homecoming) continue;
        syscalls_.reply(*t, head);
        syscalls_.run_waiting(*t);
    }
}

void SignalRouter::on_signal_arrived(uint64_t id, View body) {
    if (body.empty() && session_.silence().on_answer()) return;
    auto about = decode<KillFrame>(body);
    if (!about) return session_.link_lost(about.error());
    const auto [first, last] = fatal_signals_in_flight_.equal_range(about->pid);
    if (id == kFatalSignal && first != last) fatal_signals_in_flight_.erase(first);
    auto p = table_.process(about->pid);
    if (!p || !p->signals_in_flight.count()) return;
    p->signals_in_flight.confirm_one();
    for (auto& [tid, t] : p->threads) unpark(*t);
}

// A timer of CPU time has run out where the time is used. Its signal is queued here as the kernel would have done, and
// comes to the guest as every other does, or stays pending, or wakes who waits for it.
void SignalRouter::on_raise(const SignalFrame& f) {
    auto p = table_.process(f.pid);
    if (f.info.si_code != SI_TIMER) return session_.link_lost({"the node wants to raise a signal that is no timer's"});
    if (!p || !p->state.is_remote() || p->state.is_exiting()) return;
    if (f.info.si_timerid == limit_timer(SIGXCPU)) return enforce_soft_cpu_limit(f.pid, static_cast<uint32_t>(f.info.si_int));
    if (auto* guest = protections_.find(f.pid); guest && guest->epoch)
        guest->epoch->for_each_point([&](auto& point) { point.signals.note_cpu_timer(f.info); });
    int signal = f.info.si_signo;
    if (f.tid.value) syscall(SYS_rt_tgsigqueueinfo, f.pid.value, f.tid.value, signal, &f.info);
    else syscall(SYS_rt_sigqueueinfo, f.pid.value, signal, &f.info);
}

// The deputy's call must end now, with EINTR to the blob: whether it restarts is decided where the handler runs.
void interrupt_call(DeputyThread& t) {
    if (!t.call.runs_guest_call()) return;
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    auto& slot = t.process->slots->slot(t.slot);
    bool guests_own =
        slot.ops[t.call.active()->guest_op].flags & OMX_OP_GUEST_CALL;  // not clone, mmap: they go on by themselves
    if (!guests_own) return;
    bool current = is_at_guests_own(t, regs);
    if (current && regs.rip == blob_address(omx_blob_called)) {
        auto code = -static_cast<int64_t>(regs.rax);
        bool inside = static_cast<int64_t>(regs.orig_rax) >= 0 && begins_again(code);
        // epoll_pwait says so for good. But its mask, which may be all that lets the signal through, is not the guest's
        // own: the node must know that the handler comes first.
        bool masked = regs.orig_rax == SYS_epoll_pwait || regs.orig_rax == SYS_epoll_pwait2;
        if (masked && code == EINTR) t.call.interrupt(kRestartNoHand);
        if (!inside && is_polling_first(regs)) slot.cancel = 1;
        if (!inside) return;  // it was over already
        t.call.interrupt(static_cast<uint16_t>(code));
        end_call(regs, -EINTR);
        tracee::set_registers(t.tid, regs);
    } else if (current && regs.rip >= blob_address(omx_blob_committed) && regs.rip < blob_address(omx_blob_called)) {
        auto woken = t.call.active()->woken;                  // what comes now finds it in front of a call that it is in
        t.call.interrupt(woken ? woken : restart_of_not_begun(t, t.call.active()->call));
        regs.rip = blob_address(omx_blob_skip);
        tracee::set_registers(t.tid, regs);
    } else {
        slot.cancel = 1;
    }
}

void SignalRouter::kill_guest_first(Process& p, HomeTid tid, int signal) {
    p.state.hold_thread({tid, signal});
    if (!session_.is_up()) return p.state.ask(Next::release_held);
    if (!brings_shared_memory(p)) old_copies_.send_kill(p);
    auto t = table_.thread(tid);
    if (!t || t->call.state() != Thread::State::preparing) return;
    // Its maker gets its id all the same, because a child may be killed at any time.
    t->call.end();
    if (auto maker = table_.thread(t->made_by)) maker->process->state.ask(Next::finish_clone, maker->tid);
}

// ---- SIGTRAP ----

// The place in the slot's data where the deputy has `address`; nullptr: elsewhere.
std::byte* in_slot(DeputyThread& t, uint64_t address, size_t bytes) {
    uint64_t at = address - (SlotMemory::slot_address(t.slot).value + OMX_PAGE);
    return at <= OMX_SLOT_BYTES - OMX_PAGE - bytes ? t.process->slots->slot_data(t.slot) + at : nullptr;
}

// What the guest has made of SIGTRAP, by a call that has succeeded.
void note_trap(DeputyThread& t) {
    if (!t.call.has_guest_call() || t.process->slots->slot(t.slot).ops[t.call.active()->guest_op].result != 0) return;
    auto& call = t.call.active()->call;
    auto copy = [&](auto& to) {
        auto from = in_slot(t, call.deputy[1], sizeof to);
        if (from) std::memcpy(&to, from, sizeof to);
        return from != nullptr;
    };
    uint64_t set = 0;
    SignalAction action;
    if (call.nr == SYS_rt_sigaction && call.guest[0] == SIGTRAP && copy(action)) {
        t.process->trap_action.reset();
        if (action.handler) t.process->trap_action = action;
    } else if (call.nr == SYS_rt_sigprocmask && copy(set)) {
        bool named = set >> (SIGTRAP - 1) & 1;
        auto how = static_cast<int>(call.guest[0]);
        t.trap_blocked = how == SIG_SETMASK ? named : named ? how == SIG_BLOCK : t.trap_blocked;
    }
}

// At the int3. If SIGTRAP is blocked or ignored then, the kernel unblocks it and makes its action the default one:
// both are put right. `all_blocked`: everything was. False: it doesn't stand there any more.
bool SignalRouter::mend_trap(Thread& t, bool all_blocked) {
    auto& action = t.process->trap_action;
    if (!t.trap_blocked && !(action && (all_blocked || action->handler == 1))) return true;
    if (uint64_t mask = 0; t.trap_blocked && tracee::signal_mask(t.tid, mask)) tracee::set_signal_mask(t.tid, mask | bit(SIGTRAP));
    if (!action) return true;
    // At the end of that place: what operations of ours have there is in front.
    uint64_t place = own_data(t, &*action, sizeof *action, OMX_PAGE - sizeof *action);
    BorrowedThread thread(injector_, t.tid, blob_address(omx_blob_called) - abi::kSyscallBytes);
    thread.call(SYS_rt_sigaction, SIGTRAP, place, 0, sizeof(uint64_t));
    return !thread.is_gone();
}

// ---- faults that are blocked ----

// Of all that is pending when a deputy comes to an int3 the kernel delivers the first fault, though it be blocked, and only
// behind it the int3's own signal (dequeue_synchronous_signal() in its signal.c). There it is put back. A program may have
// sent it to itself: who reports crashes does, from the handler.
bool waits_for_its_guest(DeputyThread& t, const siginfo_t& info) {
    constexpr int kFaults[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGSYS};
    bool fault = info.si_code > SI_USER && std::ranges::find(kFaults, info.si_signo) != std::end(kFaults);
    uint64_t blocked = 0;
    if (!fault || t.call.is_at_home() || !tracee::signal_mask(t.tid, blocked)) return false;
    if (!(blocked >> (info.si_signo - 1) & 1)) return false;
    t.faults.push_back(info);
    tracee::resume(t.tid);
    return true;
}

// By calls of its own: nobody else may send them. False: it is gone.
bool SignalRouter::put_faults_back(Thread& t) {
    if (t.faults.empty()) return true;
    BorrowedThread thread(injector_, t.tid, blob_address(omx_blob_called) - abi::kSyscallBytes);
    for (auto& info : std::exchange(t.faults, {})) {
        uint64_t place = own_data(t, &info, sizeof info, OMX_PAGE - sizeof info);    // see mend_trap
        thread.call(queueing_for_thread(t.process->ids.own_id(), t.process->ids.id_of(t.tid), info.si_signo, place));
        if (thread.is_gone()) return false;
    }
    return true;
}

void SignalRouter::on_mask(const MaskFrame& m) {
    auto t = table_.thread(m.tid);
    if (!t || !t->process->slots) return;
    if (t->told.waiting.empty()) t->new_mask = m.mask;
    else if (t->told.waiting.size() < kMostTold) queue_mask(*t, m.mask);
    if (t->call.is_idle()) syscalls_.run_waiting(*t);
}

// ---- signals that meet a migration ----

// That came while its threads stood still. Whoever sent them may have said so through memory. Who had to leave a call in which
// they would have met it hears of them when it makes that again.
void SignalRouter::tell_of_signals(Process& p, const std::vector<PendingSignal>& signals) {
    auto waits = [](auto& t) { return t.second->interrupted != 0; };
    for (auto& signal : signals) {
        auto taker = table_.thread(signal.tid);
        auto lead = table_.thread(HomeTid(p.pid.value));
        if (!taker && lead && lead->interrupted) taker = lead;
        if (auto other = std::ranges::find_if(p.threads, waits); !taker && other != p.threads.end()) taker = other->second.get();
        if (taker && taker->interrupted) taker->met_on_its_way.push_back(signal.info);
        else if (taker || lead) deliver_to_guest(taker ? *taker : *lead, signal.info);
    }
}

// The first call of a thread that has left home in the middle of one. True: signals end it at once, as they would have.
bool SignalRouter::is_ended_by_signals(Thread& t, const CallHead& head, const CallOrigin& from) {
    auto interrupted = std::exchange(t.interrupted, 0);
    auto signals = std::exchange(t.met_on_its_way, {});
    if (signals.empty()) return false;
    Link::Together together(link_);
    for (auto& info : signals) deliver_to_guest(t, info);
    uint16_t restart = interrupted == EINTR ? uint16_t{abi::kErestartNoHand} : interrupted;
    if (std::ranges::any_of(signals, [&](auto& info) { return waits_for_child(head.nr, head.args, info); }))
        restart = abi::kErestartNoIntr;
    syscalls_.answer_without_deputy(head, from, {.result = -EINTR, .restart = restart});
    return true;
}

void SignalRouter::join(MigrationRegistry& registry) {
    auto save = [this](Process& p, Parcel& parcel) { parcel.put(p.state.is_remote() ? unseen_ : decltype(unseen_)()); };
    registry.add({.forget = [this](Process& p, ProgramEnd) { fatal_signals_in_flight_.erase(p.pid); }});
    registry.add({.save = save, .load = [this](Process&, Parcel& parcel) { unseen_.merge(parcel.take<decltype(unseen_)>()); }});
}

}  // namespace omx
