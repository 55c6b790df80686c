// Signals come from home, where they arrived at the deputy. Here they are sent natively to the thread that home's kernel
// has chosen, and get their real siginfo at the delivery stop: a process may not send a siginfo that claims to be from the
// kernel or somebody else (F2).
//
// A call that home's signal interrupted is answered with the kernel's own restart errno. That is only safe with a
// PTRACE_INTERRUPT pending for that very thread (C): it makes the kernel look at signals, and so at the restart, even
// if another thread gets the signal.
#include "remote/forwarding/signals/signal_delivery.h"

#include <sys/syscall.h>
#include <sys/ucontext.h>

#include <algorithm>
#include <csignal>

#include "loader/os/task_status.h"
#include "loader/vdso/clock_calls.h"
#include "loader/vdso/rest_call.h"
#include "protocol/base/masks.h"
#include "protocol/syscalls/judges.h"
#include "protocol/wire/reasons.h"
#include "remote/files/delegation/delegations.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/files/mappings/remote_accesses.h"
#include "remote/forwarding/island/fast_path.h"
#include "remote/forwarding/island/site_rewriting.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/stop_signals.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

// What pid 1 of this namespace sent, and nobody else does: guests' own kill goes home.
// In a container we have no pid, like anybody else on this node.
bool ours(const GuestProcess& p, const siginfo_t& info) {
    if (info.si_signo == SIGXCPU && info.si_code == SI_KERNEL) return !is_of_nodes_cpu_limit(p, info);
    if (info.si_code != SI_USER && info.si_code != SI_TKILL) return false;
    return p.container ? info.si_pid == 0 && p.last_signal.contains(info.si_signo) && !is_for_node_only(p, info) : info.si_pid == 1;
}

bool is_of_timer(const siginfo_t& a, const siginfo_t& b) {
    return a.si_code == SI_TIMER && b.si_code == SI_TIMER && a.si_timerid == b.si_timerid;
}

}  // namespace

// ---- frames ----

static bool ends_again(const GuestThread&, const GuestCall&);
static bool waits_for_this(const GuestThread&, uint32_t nr);
static std::optional<uint64_t> temporary_mask(GuestThread&, const GuestCall&);
static bool signal_waits(const GuestThread&, uint64_t mask);
static void become_sigsuspend(GuestThread&);

// Natively such a signal finds the thread that runs when the timer runs out, and profilers rely on it: it is for the one
// that has used most since it got its last one. 0: whoever doesn't block it.
HomeTid SignalDelivery::who_is_timed(Process& p, int signal) {
    Thread* most = nullptr;
    uint64_t used_most = 0;
    for (pid_t tid : p.threads) {
        auto& t = *guests_.thread(HomeTid(tid));
        uint64_t used = read_cpu_clock({p.pid, t.tid}, 0).value_or(0);
        uint64_t since = used - std::min(used, t.timed_ns);
        if (t.exiting || since <= used_most || TaskStatus(t.tid).mask("SigBlk") & bit(signal)) continue;
        most = &t, used_most = since;
    }
    if (!most) return HomeTid();
    most->timed_ns += used_most;
    return most->tid;
}

// Home's kernel has chosen a thread for a signal of the process, and has interrupted that one's call. Ours knows nothing of
// calls at home, and would choose one that waits in another: so the same one gets it, unless it blocks the signal here,
// of which home may not know yet (F3). 0: whoever doesn't.
HomeTid SignalDelivery::who_takes(const Process& p, HomeTid at_home, int signal) {
    auto t = p.threads.size() > 1 ? guests_.thread(at_home) : nullptr;
    if (!t || t->process != &p || t->exiting) return HomeTid();
    auto is_ahead = [&](auto& s) { return s.info.si_signo == signal && s.tid == HomeTid(); };
    if (signal >= kFirstRealTime && std::ranges::any_of(p.signals, is_ahead)) return HomeTid();          // a thread's own would overtake it
    return t->more_signals || (t->call.is_pending() && has_own_mask(t->call.current().nr)) || !(t->mask & bit(signal)) ? at_home : HomeTid();
}

// Ours has chosen among several, perhaps one that is in a call at home. Who isn't looks for it, too.
void SignalDelivery::let_others_take(const Process& p, int signal) {
    for (pid_t tid : p.threads)
        if (auto t = guests_.thread(HomeTid(tid)); t && !t->call.is_pending() && !t->exiting && !(t->mask & bit(signal)))
            return void(interrupt(*t));
}

// What has reached a thread too late goes with it. But natively a signal of its process would have waited for another one.
void SignalDelivery::take_over_signals(Process& p, HomeTid ended) {
    std::vector<siginfo_t> left;
    std::erase_if(p.signals, [&](auto& s) {
        bool was_its = s.tid == ended;
        if (was_its && s.info.si_code != SI_TKILL) left.push_back(s.info);
        return was_its;
    });
    for (auto& info : left) on_signal({p.pid, HomeTid(), info});
}

void SignalDelivery::on_signal(const SignalFrame& from_home) {
    auto frame = from_home;
    auto p = guests_.process(frame.pid);
    int signal = frame.info.si_signo;
    if (signal < 1 || signal > 64 || signal == SIGKILL || signal == SIGSTOP)
        return session_.link_ended({fmt::format("home sent signal {} as one to be handled", signal), EPROTO});
    if (!p && clones_.is_cloning()) early_.push_back({frame.pid, [this, frame] { on_signal(frame); }});
    if (!p || p->killed) return;
    if (p->arrival) return p->arrival->signals.push_back(frame);
    bool times_all = stands_for_kernels(frame.info);
    if (times_all && p->threads.size() > 1) frame.tid = who_is_timed(*p, signal);
    else if (frame.info.si_code != SI_TKILL) frame.tid = who_takes(*p, frame.tid, signal);
    if (times_all) as_the_kernels(frame.info);
    // Ordinary signals of one kind merge while pending, as they do at home, and all those of one timer; what waits
    // already keeps its siginfo.
    auto waiting = std::ranges::find_if(p->signals, [&](auto& s) {
        if (s.info.si_signo != signal || s.tid != frame.tid) return false;
        return signal < kFirstRealTime || is_of_timer(s.info, frame.info);
    });
    bool merges = waiting != p->signals.end();
    if (merges && is_of_timer(waiting->info, frame.info)) {
        constexpr int64_t most = std::numeric_limits<int>::max();              // the kernel counts no further (Linux 4.19)
        auto both = int64_t{1} + waiting->info.si_overrun + frame.info.si_overrun;
        waiting->info.si_overrun = static_cast<int>(std::min(both, most));
    }
    if (merges && signal >= kFirstRealTime) return;              // the node's kernel would queue it
    if (!merges) p->signals.push_back({frame.tid, frame.info});
    p->last_signal[signal] = frame.info;
    long sent =
        frame.tid.value ? syscall(SYS_tgkill, p->pid.value, frame.tid.value, signal) : kill(p->pid.value, signal);
    if (sent < 0 && !merges) p->signals.pop_back();
    if (!frame.tid.value && p->threads.size() > 1) let_others_take(*p, signal);
    for (auto& [tid, call, progress] : delegations_.take_interruptible_calls(p->pid)) interrupt_call(*guests_.thread(tid), call, abi::kErestartSys);
}

// If the guest blocks the signal, it becomes pending like any other. Otherwise the guest is killed, because a traced
// thread would take the signal only when its present wait is over, which may be never.
void SignalDelivery::on_fatal_signal(const SignalFrame& frame) {
    auto* p = guests_.process(frame.pid);
    if (!p || p->killed || p->arrival || p->stage != Process::Stage::running) return on_signal(frame);
    const int signal = frame.info.si_signo;
    const auto takes_it = [&](pid_t tid) {
        const auto& t = *guests_.thread(HomeTid(tid));
        const bool is_meant = frame.info.si_code != SI_TKILL || t.tid == frame.tid;
        return is_meant && !t.exiting && !(t.mask & bit(signal));
    };
    // A new action may be on its way home.
    const TaskStatus status(p->pid);
    const bool has_action = (status.mask("SigCgt") | status.mask("SigIgn")) & bit(signal);
    if (has_action || std::ranges::none_of(p->threads, takes_it)) return on_signal(frame);
    p->dies_of = signal;
    kill_guest(*p);
}

namespace {
// `caller`: of an exec that home has confirmed, if any. It has the leader's number once it has executed the stub.
GuestThread* thread_in_exec(Guests& guests, const GuestProcess& p, HomeTid caller) {
    if (caller.value) return guests.thread(p.threads.contains(caller.value) ? caller : HomeTid(p.pid.value));
    for (pid_t tid : p.threads) {
        auto t = guests.thread(HomeTid(tid));
        if (t->call.is_pending() && (t->call.current().nr == SYS_execve || t->call.current().nr == SYS_execveat)) return t;
    }
    return nullptr;
}
}  // namespace

void SignalDelivery::on_kill(const KillFrame& frame) {
    destination_.forget_early_expect(frame.pid);                    // else it would come too late
    if (auto p = guests_.process(frame.pid)) {
        if (p->rooms) p->awaited = false;              // home wants to hear when its memory is gone
        // Its next program may begin elsewhere, where the clock of the thread that executes it goes on.
        auto restore = restorer_.restore_of(p->pid);
        bool has_executed = restore && restore->is_exec;
        auto t = p->killed || p->homing ? nullptr : thread_in_exec(guests_, *p, has_executed ? restore->tid : HomeTid());
        if (t) {
            auto own = cpu_use(p->pid, t->tid, t->tid.value == p->pid.value ? p->cpu.restoring_ns : 0, t->told_cpu_time);
            link_.send(FrameType::used, 0, UsedFrame{p->pid, {own.user_us, own.system_us + 1, 0, 0}});
        }
        return kill_guest(*p);
    }
    // Its image was still waiting for files: nothing of it runs.
    if (restorer_.forget_restore(frame.pid))
        link_.send(FrameType::gone, 0, GoneFrame{.pid = frame.pid, .wait_status = SIGKILL});
    else if (clones_.is_cloning())
        early_.push_back({frame.pid, [this, pid = frame.pid] { kill_guest(*guests_.process(pid)); }});
}

// A new process gets what home had to say to it before it was born here.
void SignalDelivery::catch_up(Process& p) {
    for (auto& frame : std::exchange(early_, {})) {
        if (frame.pid == p.pid || frame.pid == HomePid()) frame.handle();
        else if (clones_.is_cloning()) early_.push_back(std::move(frame));
    }
}

void SignalDelivery::keep_until_born(const ComeFrame& frame) {
    early_.push_back({frame.pid, [this, frame] { source_.on_come(frame); }});
}

// Job control at home: the deputy really stops, its guest is held. Threads that wait for home's answer stop when it
// comes; so does the deputy's own call, natively.
void SignalDelivery::on_freeze(const FreezeFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p && clones_.is_cloning()) early_.push_back({frame.pid, [this, frame] { on_freeze(frame); }});
    if (!p) return;
    p->is_stopped = frame.frozen;
    update_freeze(*p);
}

void SignalDelivery::update_freeze(Process& p) {
    if (p.frozen == (p.is_stopped || p.is_suspended)) return;
    p.frozen = !p.frozen;
    if (p.frozen) delegations_.release(p);
    for (pid_t tid : p.threads) {
        auto t = guests_.thread(HomeTid(tid));
        if (p.frozen && p.arrival) continue;                       // it stands still, and goes no further than that
        if (p.frozen) interrupt(*t);
        else if (auto how = std::exchange(t->held, std::nullopt)) injector_.resume(*t, *how);
    }
}

// ---- stops ----

// One from home merges with the kernel's while both are blocked.
bool is_of_nodes_cpu_limit(const GuestProcess& p, const siginfo_t& info) {
    auto is_homes = [](const auto& s) { return s.info.si_signo == SIGXCPU && s.tid == HomeTid(); };
    return info.si_signo == SIGXCPU && info.si_code == SI_KERNEL && std::ranges::none_of(p.signals, is_homes);
}

// What home said of a signal that we have sent, in place of what the kernel says.
SignalSource real_siginfo(GuestProcess& p, HomeTid wanted, siginfo_t& info) {
    int signal = info.si_signo;
    if (!ours(p, info)) return SignalSource::other;
    auto it = std::ranges::find_if(p.signals, [&](auto& s) { return s.info.si_signo == signal && s.tid == wanted; });
    if (it == p.signals.end()) {
        info = p.last_signal[signal];
        return SignalSource::told_before;
    }
    info = it->info;
    p.signals.erase(it);
    return SignalSource::home;
}

namespace {
// It has been woken from its wait for the child that this tells of, to go on a journey that can't be, say. Natively that wait would
// have returned with the child, whatever the handler's flags say.
bool waits_again_for(const siginfo_t& met, user_regs_struct& regs) {
    bool woken = static_cast<int64_t>(regs.orig_rax) >= 0 && static_cast<int64_t>(regs.rax) == -abi::kErestartSys;
    if (!woken || !waits_for_child(static_cast<uint32_t>(regs.orig_rax), call_arguments(regs), met)) return false;
    regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoIntr});
    return true;
}
}  // namespace

// A signal is about to be delivered to this thread.
void SignalDelivery::on_delivery(Thread& t, int signal) {
    auto& p = *t.process;
    siginfo_t info{};
    auto source = SignalSource::other;
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    if (signal == SIGSEGV && answers_cpuid(t, regs)) return;
    if (signal == SIGBUS && remote_accesses_.on_bus_error(t, regs)) return;
    if (auto before = step_out_before_handler(t.tid, signal, regs, p.vdsos))
        return *before == kEnds ? void() : *before ? on_delivery(t, *before) : injector_.resume(t);
    if (tracee::signal_info(t.tid, info))
        source = real_siginfo(p, info.si_code == SI_TKILL ? t.tid : HomeTid(), info);
    // It came when the kernel had begun to deliver the one before it, which has told how often the timer ran out.
    if (source == SignalSource::told_before && info.si_code == SI_TIMER) return injector_.resume(t);
    bool from_home = source != SignalSource::other;
    if (!from_home && is_for_node_only(p, info)) {
        bool may_have_merged = p.container && p.last_signal.contains(signal);
        if (is_stop_signal(signal) && !may_have_merged) link_.send(FrameType::ending, 0, View());
        return injector_.resume(t);
    }
    if (!from_home && is_of_nodes_cpu_limit(p, info)) {
        link_.send(FrameType::raise, 0, soft_limit_claim(p));
        return injector_.resume(t);
    }
    if (from_home) {
        tracee::set_signal_info(t.tid, info);
        note_overrun(p, info);
    }
    if (island_holds_back(t, signal, info, regs)) return resume_after_fault(t, signal, regs);
    p.knows = guests_.moments().now();
    if (needs_homes_cpu(t, signal, info)) {
        if (p.homing) source_.rest(t, {PTRACE_CONT, signal});
        return;
    }
    t.goes_on_waiting = false;
    if (t.masked_call && regs.orig_rax == SYS_rt_sigsuspend && !p.homing) {
        auto call = *std::exchange(t.masked_call, std::nullopt);
        regs.orig_rax = call.nr, regs.rdi = call.first, regs.rsi = call.second;          // made again if no handler is left
        tracee::set_registers(t.tid, regs);
    }
    if (source_.dies_at_home(t, info, from_home)) return;
    if (waits_again_for(info, regs) || begin_again_what_never_began(t, regs, info) || ends_what_it_met(t, regs, info))
        tracee::set_registers(t.tid, regs);
    p.memory.through(t.tid);
    if (from_home && end_rest_call(regs, p.vdsos.ours.start, p.memory)) tracee::set_registers(t.tid, regs);
    // A step into a handler ends before its first instruction. Without one it might end behind a call and other stops, and kill.
    if (!p.handlers.contains(signal) && !(TaskStatus(t.tid).mask("SigCgt") & bit(signal))) return injector_.resume(t, {PTRACE_CONT, signal});
    t.made_again = {};  // The next call at that site may be on another file, which never gives EINTR.
    if (leave_clock_call(regs, p.vdsos.ours.start, p.memory)) tracee::set_registers(t.tid, regs);
    write_outputs_of_interrupted_call(t, regs);
    hide_stub_from_handler(t, regs);
    t.entering_handler = signal;
    injector_.resume(t, {PTRACE_SINGLESTEP, signal});
}

// A program may know by other ways than CPUID what home's CPU can do: /proc/cpuinfo, a file, how it was built. What
// this CPU doesn't know is tried again at home, which then says what it is.
bool SignalDelivery::needs_homes_cpu(Thread& t, int signal, const siginfo_t& info) {
    auto& p = *t.process;
    if (signal != SIGILL || info.si_code <= 0 || setup_.cpu.lacking().empty() || p.homing || p.killed) return false;
    constexpr std::array<std::byte, 2> kNeverAnInstruction{std::byte{0x0f}, std::byte{0x0b}};      // ud2
    std::array<std::byte, 2> bytes{};
    p.memory.through(t.tid);
    if (p.memory.read(GuestAddr(reinterpret_cast<uint64_t>(info.si_addr)), bytes) == bytes.size() &&
        bytes == kNeverAnInstruction)
        return false;
    auto reason = fmt::format("an instruction that this node's CPU doesn't know (it lacks {})", setup_.cpu.lacking());
    source_.bring_home(p, reason, std::string(kUnknownInstruction));
    return true;
}

// A signal that comes between a call and our taking its notification ends that natively with -ERESTARTSYS, and the
// handler's flags would decide whether the program sees EINTR, even from a call that can't give it. But nothing has
// begun: it is made anew behind the handler, unless all that it would do is to wait for that.
bool begin_again_what_never_began(GuestThread& t, user_regs_struct& regs, const siginfo_t& met) {
    if (t.restart_is_ours || t.call.is_pending()) return false;
    if (static_cast<int64_t>(regs.orig_rax) < 0 || static_cast<int64_t>(regs.rax) != -abi::kErestartSys) return false;
    auto args = call_arguments(regs);
    auto nr = static_cast<uint32_t>(regs.orig_rax);
    // The kernel's own sleep, which is noted, says so by another code.
    if (!row_of(nr).noted && place_of(nr, args).place == Place::local) return false;
    auto& again = t.made_again;                        // it had begun before, and is only made once more
    bool had_begun = again.interrupted && again.nr == nr && again.rip + 2 == regs.rip && !waits_for_child(nr, args, met);
    regs.rax = static_cast<uint64_t>(-int64_t{had_begun ? again.interrupted : restart_of_not_begun(t, nr, args)});
    return true;
}

// There are many ways on which a call ends with EINTR without having reached home's kernel.
void write_outputs_of_interrupted_call(GuestThread& t, const user_regs_struct& regs) {
    auto code = -static_cast<int64_t>(regs.rax);
    bool may_end = code == EINTR || (begins_again(code) && code != abi::kErestartNoIntr);
    if (static_cast<int64_t>(regs.orig_rax) < 0 || !may_end) return;
    t.process->memory.through(t.tid);
    apply_interruption(static_cast<uint32_t>(regs.orig_rax), call_arguments(regs), t.process->memory);
}

// ---- masks ----

// A handler has a mask of its own, which the kernel sets and rt_sigreturn takes back. As long as the handler makes no
// call that leaves, home needs to know nothing: what it sends meanwhile is pending here and handled in time. But a call
// must find home's half with the same mask, or sigpending, signalfd and sigtimedwait would miss what is blocked,
// waiting would end too soon, and children and executed programs would have another mask. So it is told ahead of such
// a call; and if home's mask is not what rt_sigreturn sets, because it was told or because the handler changed it for
// its own use, home's is set first, as by the call that it natively is: what was pending there comes before the answer.
void SignalDelivery::on_handler_entered(Thread& t, int signal) {
    tracee::signal_mask(t.tid, t.mask);
    user_regs_struct regs;
    if (auto vectors = setup_.cpu.signal_vectors(); vectors && tracee::registers(t.tid, regs)) {
        t.process->memory.through(t.tid);
        if (vectors->on_entry(t.process->memory, regs)) tracee::set_registers(t.tid, regs);
        else t.process->frames_in_nodes_layout++;
    }
    auto known = t.process->handlers.find(signal);
    bool is_for_once = known != t.process->handlers.end() && known->second.action.flags & SA_RESETHAND;
    if (is_for_once && tracee::registers(t.tid, regs) && known->second.action.handler == regs.rip) masks_.use_up_handler(t, signal);
    if (!t.more_signals || !masks_.asks_for_next_signal(t)) injector_.resume(t);
}

void SignalDelivery::on_sigreturn(Thread& t) {
    GuestAddr at(t.at_stop.rsp + offsetof(ucontext_t, uc_sigmask));
    uint64_t mask = 0;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (memory.read(at, std::as_writable_bytes(std::span(&mask, 1))) != sizeof mask) return injector_.resume(t);   // it will die
    t.mask = mask & ~kNeverBlocked;
    if (t.mask == t.mask_at_home) return finish_sigreturn(t);
    forwarder_.forward(t, 0, SYS_rt_sigprocmask, {SIG_SETMASK, at.value, 0, sizeof mask});
}

// Once its frame is in this node's layout, the call must be made here.
void SignalDelivery::finish_sigreturn(Thread& t) {
    auto& p = *t.process;
    watch_return_from_handler(t);
    auto vectors = setup_.cpu.signal_vectors();
    // A frozen thread may leave from where it stands, which must not be behind a call that it has not made.
    if (p.frozen || p.homing) return injector_.rerun_held_call(t);
    if (!vectors) return injector_.resume(t);
    p.memory.through(t.tid);
    auto done = vectors->on_return(p.memory, t.at_stop.rsp);
    if (done == SignalVectors::Return::needs_home)
        return forwarder_.go_home_for(t, 0, SYS_rt_sigreturn, {}, "its signal frame has no room for this CPU's layout");
    if (done == SignalVectors::Return::was_kept && p.frames_in_nodes_layout) p.frames_in_nodes_layout--;
    injector_.resume(t);
}

bool SignalDelivery::answers_cpuid(Thread& t, user_regs_struct regs) {
    siginfo_t info{};
    t.process->memory.through(t.tid);
    if (!tracee::signal_info(t.tid, info) || info.si_code != SI_KERNEL || !setup_.cpu.emulate_cpuid(t.process->memory, regs)) return false;
    return resume_after_fault(t, SIGSEGV, regs), true;
}

// A fault whose signal is blocked makes the kernel unblock it and drop its handler, so both are put back.
void SignalDelivery::resume_after_fault(Thread& t, int signal, const user_regs_struct& regs) {
    auto& p = *t.process;
    uint64_t mask = 0;
    p.memory.through(t.tid);
    if (!tracee::signal_mask(t.tid, mask)) return;
    auto handler = p.handlers.find(signal);
    bool has_lost_handler = handler != p.handlers.end() && !(TaskStatus(t.tid).mask("SigCgt") & bit(signal));
    mask |= t.mask & bit(signal);
    auto go_on = [this, regs, mask](Thread& thread) {
        tracee::set_registers(thread.tid, regs);
        tracee::set_signal_mask(thread.tid, mask);
        injector_.resume(thread);
    };
    if (!has_lost_handler || !p.memory.write_forced(GuestAddr(p.scratch), std::as_bytes(std::span(&handler->second.action, 1))))
        return go_on(t);
    t.injected = InjectedCall{.regs = regs, .mask = mask, .then = {}};
    t.injected->regs.rip = p.system_call + 2;
    tracee::set_signal_mask(t.tid, ~uint64_t{0});
    inject(t, SYS_rt_sigaction, {static_cast<uint64_t>(signal), p.scratch, 0, sizeof mask}, [go_on](Thread& thread, int64_t) {
        thread.injected.reset();
        if (leave_call(thread)) go_on(thread);
    });
}

// ---- stops of ours ----

// Our own PTRACE_INTERRUPT: for a freeze, or to make the kernel restart an interrupted call.
void SignalDelivery::on_interrupted(Thread& t) {
    fast_path_.on_stop(t);
    auto to_hand_back = std::exchange(t.to_hand_back, 0);
    if (t.process->homing) return source_.rest(t, {});
    if (to_hand_back && !t.process->frozen) return begin_handing_back(t, to_hand_back);
    clones_.disturb_clone(t);
    if (t.lazy_mapping) return mappings_.begin_lazy_mapping(t);
    if (auto mask = std::exchange(t.temporary_mask, std::nullopt); mask && signal_waits(t, *mask)) become_sigsuspend(t);
    else if (can_make_userfault(t)) return source_.make_userfault(t);
    note_made_again(t, t.restart_is_ours);
    injector_.resume(t);
}

// A signal may come when the kernel has put it back in front of that call already, or when that has begun anew.
void note_made_again(GuestThread& t, bool had_begun) {
    user_regs_struct r;
    if (!tracee::registers(t.tid, r)) return;
    auto how = static_cast<int64_t>(r.orig_rax) < 0 ? 0 : -static_cast<int64_t>(r.rax);
    t.restart_is_ours = had_begun && how == abi::kErestartSys;
    if (how == abi::kErestartNoHand || t.restart_is_ours)
        t.made_again = {r.rip - 2, r.orig_rax, static_cast<uint16_t>(how)};
    if (how == abi::kErestartBlock) t.made_again = {r.rip - 2, SYS_restart_syscall, abi::kErestartBlock};
}

// ---- interrupted calls ----

void interrupt_call(GuestThread& t, const GuestCall& call, int restart_class) {
    // 516 would make the kernel resume a restart block that this thread never had. Its meaning is EINTR if a handler
    // runs, else go on waiting: 514 says that too, and put_in_time_left for how long.
    if (restart_class == abi::kErestartBlock) restart_class = abi::kErestartNoHand;
    if (restart_class == abi::kErestartNoIntr && ends_again(t, call)) restart_class = t.made_again.interrupted;
    t.goes_on_waiting = true;
    t.restart_is_ours = restart_class == abi::kErestartSys;
    t.temporary_mask = temporary_mask(t, call);
    if (waits_for_this(t, call.nr)) {
        t.temporary_mask.reset();
        t.process->listener->proceed(call.notification);
        return;
    }
    interrupt(t);
    t.process->listener->answer(call.notification, -restart_class);
}

// It hasn't begun. But it had before its journey, and what it meets now would have ended it there.
static bool ends_again(const GuestThread& t, const GuestCall& call) {
    auto finds_child = [&](auto& s) { return waits_for_child(call.nr, call.args, s.info); };
    return t.made_again.interrupted && std::ranges::none_of(t.process->signals, finds_child);
}

// A call that does nothing but wait for a signal, and that is pending here, for this very thread: then the call is made
// here after all, and the kernel does all the rest, without a stop.
static bool waits_for_this(const GuestThread& t, uint32_t nr) {
    auto& p = *t.process;
    if ((nr != SYS_pause && nr != SYS_rt_sigsuspend) || p.homing) return false;
    uint64_t mask = t.temporary_mask.value_or(nr == SYS_pause ? t.mask : ~uint64_t{0});
    return std::ranges::any_of(p.signals, [&](auto& s) {
        return (p.threads.size() == 1 || s.tid == t.tid) && !(mask & bit(s.info.si_signo));
    });
}

// The handler of a signal that comes before a call can may be all that the call would have waited for: an alarm, say.
int restart_of_not_begun(GuestThread& t, uint32_t nr, const CallArgs& args) {
    auto& memory = t.process->memory;
    memory.through(t.tid);
    auto takes_time = [&](uint64_t at) {
        using Time = std::array<uint64_t, 2>;          // a timeval or timespec
        return read_at<Time>(memory, at).value_or(Time()) != Time();
    };
    if (waits_for_lock(nr, args)) return abi::kErestartSys;
    return only_waits(nr, args, takes_time) ? abi::kErestartNoHand : abi::kErestartNoIntr;
}

// A signal that home believes to be handled waits here, because it met a call that was on its way already. Home would let
// that one wait, or have it change the mask, and nobody would ever handle the signal: it would be pending here, and not
// there (F2).
bool signal_comes_first(GuestThread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (p.signals.empty()) return false;
    TaskStatus own(t.tid);
    auto mask = temporary_mask(t, call);
    bool waits = may_block(call.nr, call.args) && place_of(call.nr, call.args).place != Place::local;
    if (!mask && (waits || call.nr == SYS_rt_sigprocmask)) mask = own.mask("SigBlk");
    return mask && (own.pending() & ~*mask);
}

// Home gives 516 for poll only: nanosleep and futex are local, and select and ppoll write what remains of their
// time-outs into memory, where the repeated call finds it. poll has its time-out in a register, and the repeated call
// is the one that the thread makes next if no handler has run: it asks home for the rest. epoll_wait is made again only by who
// was asked home, and stayed.
void put_in_time_left(GuestThread& t, uint32_t nr, CallArgs& args) {
    using namespace std::chrono;
    bool again = std::exchange(t.goes_on_waiting, false);
    auto limit = row_of(nr).time_out;
    if (limit.kind != TimeOutArg::milliseconds) return;
    auto& given = args[limit.argument];
    auto timeout = static_cast<int32_t>(given);
    if (timeout <= 0) return;
    auto now = steady_clock::now();
    if (!again) t.wait_until = now + milliseconds(timeout);
    else given = static_cast<uint64_t>(std::max<int64_t>(0, ceil<milliseconds>(t.wait_until - now).count()));
}

// Calls that wait under a mask of their own: the signal that interrupted it at home is blocked in the thread's real
// mask here, so that a plain restart would never run the handler (D).
static std::optional<uint64_t> temporary_mask(GuestThread& t, const GuestCall& call) {
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (!has_own_mask(call.nr)) return std::nullopt;
    auto argument = static_cast<size_t>(row_of(call.nr).mask_argument);
    uint64_t at = call.args[argument];
    // The last argument leaves no room for the mask's size, so it points to a pair of both.
    if (at && argument + 1 == call.args.size()) at = read_at<uint64_t>(memory, at).value_or(0);
    auto mask = at ? read_at<uint64_t>(memory, at) : std::nullopt;
    if (mask) t.mask_address = GuestAddr(at);
    return mask;
}

// True if a signal is pending that only the call's mask lets through and that no other thread is about to take. What
// the thread's own mask lets through needs no help: the kernel runs its handler and ends the call with EINTR.
static bool signal_waits(const GuestThread& t, uint64_t mask) {
    auto& p = *t.process;
    bool alone = p.threads.size() == 1;
    auto for_it = [&](auto& s) { return (alone || s.tid == t.tid) && t.mask & ~mask & bit(s.info.si_signo); };
    if (std::ranges::any_of(p.signals, for_it)) return true;       // sent, and not yet delivered: nobody needs asking
    TaskStatus own(t.tid);
    uint64_t let_through = own.mask("SigBlk") & ~mask;
    if (own.mask("SigPnd") & let_through) return true;
    uint64_t shared = own.mask("ShdPnd") & let_through;
    for (pid_t tid : p.threads)
        if (shared && HomeTid(tid) != t.tid) shared &= TaskStatus(HomeTid(tid)).mask("SigBlk");
    return shared != 0;
}

// The thread stands behind its interrupted call. Put in front of it again, as rt_sigsuspend(mask): natively, with the
// signal pending, that runs the handler under the mask, puts the old one back and returns EINTR.
static void become_sigsuspend(GuestThread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || static_cast<int64_t>(regs.orig_rax) < 0) return;
    auto code = -static_cast<int64_t>(regs.rax);
    if (code != abi::kErestartSys && code != abi::kErestartNoHand && code != abi::kErestartNoIntr) return;
    t.masked_call = {regs.orig_rax, regs.rdi, regs.rsi};
    regs.rax = SYS_rt_sigsuspend;
    regs.orig_rax = ~uint64_t{0};
    regs.rip -= 2;
    regs.rdi = t.mask_address.value;
    regs.rsi = sizeof(uint64_t);
    tracee::set_registers(t.tid, regs);
}

// Home may have stopped in the middle of what it was told of its mask. And where it stands behind a call that it had left to go
// home, it makes that again here: home has forgotten of signals that wait here for what that call's mask lets through.
void SignalDelivery::wait_again(Thread& t) {
    if (tracee::signal_mask(t.tid, t.mask)) {
        t.mask_at_home = ~t.mask;
        // Who is about to get the first of several asks for the next in its handler (pending.cc): else they would come when they like.
        if (!t.more_signals || !t.has_signal_to_take()) masks_.tell_mask(t);
    }
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || !has_own_mask(static_cast<uint32_t>(regs.orig_rax))) return;
    auto mask = temporary_mask(t, {.nr = static_cast<uint32_t>(regs.orig_rax), .args = call_arguments(regs)});
    if (mask && signal_waits(t, *mask)) become_sigsuspend(t);
}

// Who goes home before a handler has run makes his own call again there, and home's kernel ends it with the signal.
void become_what_was_masked(const GuestThread& t, user_regs_struct& regs) {
    if (!t.masked_call || GuestAddr(regs.rdi) != t.mask_address) return;
    bool in_front = static_cast<int64_t>(regs.orig_rax) < 0;
    auto& nr = in_front ? regs.rax : regs.orig_rax;
    if (nr != SYS_rt_sigsuspend || (in_front && regs.rip + 2 != t.call_site)) return;
    nr = t.masked_call->nr, regs.rdi = t.masked_call->first, regs.rsi = t.masked_call->second;
}

// Home's kernel schedules a guest's thread otherwise. One that is still being made here has it when it runs.
void SignalDelivery::on_scheduling(const SchedulingFrame& frame) {
    if (auto restore = restorer_.restore_of(HomePid(frame.tid.value))) {
        auto& threads = restore->image.threads;
        if (!threads.empty()) threads.front().scheduling = frame.scheduling;           // else the image will say it
    } else if (auto t = guests_.thread(frame.tid)) {
        follow_scheduling(*t, *setup_.scheduling, frame.scheduling);
        auto& p = *t->process;
        const bool runs = p.stage == Process::Stage::running && !p.arrival;
        if (runs && !p.folds_cpus && !setup_.scheduling->can_confine(t->affinity))
            source_.bring_home(p, std::string(kNeedsRealCpuNumbers), "");
    } else if (clones_.is_cloning()) {
        early_.push_back({HomePid(), [this, frame] { on_scheduling(frame); }});
    }
}

}  // namespace omx
