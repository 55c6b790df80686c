// Every ptrace stop of a process of the job, sorted by what it means.
#include <sys/ptrace.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <span>

#include "protocol/syscalls/judges.h"
#include "remote/process/guest_process_memory.h"
#include "remote/kernel_abi.h"
#include "supervisor/job.h"

namespace omx {

bool Job::on_children() {
    int status = 0;
    bool news = false;
    for (pid_t tid; (tid = waitpid(-1, &status, __WALL | WNOHANG)) > 0;) {
        if (WIFSTOPPED(status))
            on_stop(HomeTid(tid), status);
        else
            on_thread_ended(HomeTid(tid), status);
        news = true;
    }
    return news;
}

void Job::on_own_signals() {
    constexpr size_t kAtOnce = 4;                            // signals of one kind merge: more than there ever are
    signalfd_siginfo infos[kAtOnce];
    auto got = read(signals_.get(), infos, sizeof infos);
    for (auto& info : std::span(infos).first(got > 0 ? static_cast<size_t>(got) / sizeof infos[0] : 0)) {
        if (info.ssi_signo == kLetGo) {
            let_go_who_is_home();
            continue;
        }
        if (setup_.colleagues) setup_.colleagues->tell_all(Colleagues::News::end);
        on_asked_to_end();
    }
}

namespace {
// And not a SIGTRAP that somebody has sent while it stood at one.
bool is_int3(const siginfo_t& info) { return info.si_signo == SIGTRAP && info.si_code == SI_KERNEL; }
bool is_at_its_exit(const siginfo_t& info) { return info.si_code == (SIGTRAP | PTRACE_EVENT_EXIT << 8); }
}  // namespace

// Every stop takes along an interrupt that was still to come (ptrace_stop() in the kernel's signal.c). Asked for in a
// stop, it comes right behind it.
void Job::ask_to_stop_again(HomeTid tid, int status) {
    auto t = thread(tid);
    if (!t || !t->to_stop) return;
    if (tracee::event_of(status) == PTRACE_EVENT_STOP) t->to_stop = false;
    else tracee::interrupt(tid);
}

void Job::on_stop(HomeTid tid, int status) {
    int signal = WSTOPSIG(status);
    if (tracee::event_of(status) == PTRACE_EVENT_EXIT) std::erase(watched_, tid);
    stop_watching(tid);
    ask_to_stop_again(tid, status);
    switch (tracee::event_of(status)) {
        case PTRACE_EVENT_FORK:
        case PTRACE_EVENT_VFORK:
        case PTRACE_EVENT_CLONE:
            return on_clone_event(tid);
        case PTRACE_EVENT_EXEC:
            return on_exec(tid);
        case PTRACE_EVENT_EXIT:
            return on_exit_event(tid);
        case PTRACE_EVENT_STOP:
            return on_event_stop(tid, status);
        default:
            break;
    }
    auto t = thread(tid);
    if (!t) {
        tracee::resume(tid, signal == SIGTRAP ? 0 : signal);
        return;
    }
    // Killed out of a stop that we are told of only now, by another thread's exec say: what it was for can't be asked any
    // more. It stands at its exit by now, or will, and we shall be told of that.
    siginfo_t info{};
    if (!tracee::signal_info(tid, info) || is_at_its_exit(info)) return;
    bool in_blob = t->process->away || t->process->homecoming || t->process->departure;
    if (in_blob && is_int3(info) && on_blob_trap(*t)) return;
    if (in_blob && waits_for_its_guest(*t, info)) return;
    if (signal == tracee::kSyscallStop) {
        if (t->process->fresh) return on_first_call(*t->process);
        if (t->process->borrowed) return on_borrowers_call(*t);
        if (t->long_write) return on_part_written(*t);
        tracee::resume(tid);
        return;
    }
    on_signal(tid, info);
}

void Job::on_clone_event(HomeTid parent) {
    unsigned long child = 0;
    tracee::event_message(parent, child);
    HomeTid made(static_cast<pid_t>(child));
    auto t = thread(parent);
    // What is made at home runs without this news, and may have ended long before it: its number would stay announced for ever.
    bool is_awaited = !t || t->state != Thread::State::home;
    if (!thread(made) && !ended_early_.erase(made) && is_awaited) announced_[made] = parent;
    if (t && t->active) t->active->has_made = true;
    if (t) go_on_at_home(*t->process, parent);
    else tracee::resume(parent);
    if (stopped_early_.contains(made)) on_new_tracee(made);
}

void Job::on_event_stop(HomeTid tid, int status) {
    auto t = thread(tid);
    if (!t) return on_first_stop(tid);
    if (t->process->handed) return begin_arrived(*t->process, status);
    if (!t->forced.empty()) return run_forced(*t);
    if (may_be_let_go(*t->process)) {
        wait_on_at_home(*t);
        return t->long_write ? go_on_at_home(*t->process, tid) : let_go(*t);
    }
    bool was_to_leave = std::exchange(t->asked_to_leave_call, false);
    if (was_to_leave) leave_call(*t);
    if (std::exchange(t->to_step_aside, false) && WSTOPSIG(status) == SIGTRAP && steps_aside(*t)) return;
    auto& departure = t->process->departure;
    bool to_watch = departure && departure->precopy == Departure::Precopying::starts;
    if (to_watch && tid.value == t->process->pid.value) return watch_memory(*t, status);
    int signal = WSTOPSIG(status);
    bool group_stop = signal == SIGSTOP || signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU;
    bool to_leave = t->process->departure && t->process->departure->step == Departure::Step::stopping;
    if (to_leave && t->state == Thread::State::home) {
        t->process->stopped = group_stop;
        return rest_to_leave(*t);
    }
    if (group_stop && t->state == Thread::State::preparing) {  // its parent's fork doesn't wait for SIGCONT
        t->stops_when_ready = true;
        tracee::resume(tid);
        return;
    }
    // Of all threads the first to tell decides: the leader may have ended (F14). Who is on its way home isn't held there, see
    // stay_there.
    auto& p = *t->process;
    bool works = group_stop && works_for_journey(*t), comes_home = p.homecoming != nullptr;
    bool news = std::exchange(p.stopped, group_stop) != group_stop;
    if (news && p.away && link_up_ && !(works && comes_home)) link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, group_stop});
    if (works) {
        t->stands = false;
        t->stops_when_ready = p.away && !comes_home;
        tracee::resume(tid);
        return;
    }
    if (group_stop && finishes_its_call(*t)) return;
    if (group_stop) {
        tracee::listen(tid);  // stays stopped as its parent was told, and wakes by SIGCONT
        t->stands = true;
        t->signals_met++;                                          // natively it ends some waits: see wait_on
        return;
    }
    if (!std::exchange(t->stands, false)) {                        // SIGCONT ends such waits natively, too
        wait_on_at_home(*t);
        if (t->active && t->active->over_at) wait_on(*t, 0);
        deputy_writes_on(*t);
    }
    go_on_at_home(*t->process, tid);
    if (was_to_leave && t->active && t->active->written) goes_on_after_all(p);
}

// What a deputy does for the way of its process, there or back, doesn't wait for SIGCONT, nor does a call that keeps it from
// that. The stop comes again when it is done.
bool Job::works_for_journey(const Thread& t) {
    auto& p = *t.process;
    bool travels = p.homecoming || (p.departure && p.departure->step > Departure::Step::stopping);
    if (t.state == Thread::State::idle) return travels;
    return t.state == Thread::State::calling && t.active && (travels || t.active->from.ours());
}

// A call that has a half on the node, too, keeps its guest from coming home, and with it all who share its memory: it must
// not last until SIGCONT, which perhaps one of them is to send. It is finished first, and the stop comes again. But a child
// that isn't made yet would escape it: that one is asked for anew when the guest goes on.
bool Job::finishes_its_call(Thread& t) {
    if (t.state != Thread::State::calling || !t.active_for_guest() || !t.process->away) return false;
    auto& call = t.active->call;
    if (!has_two_halves(call.nr, call.guest) || t.process->exec_in_progress) return false;
    if (call.nr == SYS_clone && !t.active->child_slot && !t.active->has_made) return take_back_clone(t), false;
    t.stops_when_ready = true;
    tracee::resume(t.tid);
    return true;
}

// It stands still: what it was told to do it has either not seen yet, or would begin again.
void Job::take_back_clone(Thread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    regs.rip = blob_address(omx_blob_wait);
    regs.r15 = SlotMemory::slot_address(t.slot).value;
    regs.orig_rax = ~uint64_t{0};
    if (!tracee::set_registers(t.tid, regs)) return;
    t.process->slots->slot(t.slot).state = OMX_IDLE;
    t.state = Thread::State::idle;
    reply(t, {-EINTR, abi::kErestartNoIntr});
}

// Who was in a call of its own, and is let go on by us, must not hear of it.
void Job::wait_on_at_home(Thread& t) {
    user_regs_struct regs;
    if (t.state != Thread::State::home || !tracee::registers(t.tid, regs)) return;
    auto slept = [&] { return Job::slept(t); };
    bool in_call = static_cast<int64_t>(regs.orig_rax) >= 0;       // else it may stand in front of that one still
    ProcessMemory memory;
    memory.through(t.tid);
    if (in_call) {
        auto stood = regs;
        put_back_in_call(stood, memory);
        t.interrupted_at = {stood.rip, stood.rax, stood.orig_rax};
    }
    if (writes_on_at_home(t, regs)) return;
    if (go_on_waiting(t.tid, regs, memory, slept, t.waits_on))
        tracee::set_registers(t.tid, regs);
}

// Of the call that it was in when it was told to stop.
std::optional<std::chrono::nanoseconds> Job::slept(const Thread& t) {
    if (!t.asleep || !was_still_asleep(t.tid, *t.asleep)) return std::nullopt;
    return t.asleep->since;
}

// Points a stopped thread at operations of ours, whatever it was doing; what it did is lost, so this is for its end.
void Job::run_forced(Thread& t) {
    user_regs_struct regs;
    if (!t.process->slots || !tracee::registers(t.tid, regs)) {
        tracee::resume(t.tid);
        return;
    }
    auto ops = std::exchange(t.forced, {});
    t.told = {};
    t.active.reset();
    t.active.emplace();
    post(t, ops, true);
    regs.rip = blob_address(omx_blob_run);
    regs.r15 = SlotMemory::slot_address(t.slot).value;
    regs.orig_rax = ~uint64_t{0};  // no restart of the call it was in
    tracee::set_registers(t.tid, regs);
    tracee::resume(t.tid);
}

void Job::on_exit_event(HomeTid tid) {
    auto t = thread(tid);
    if (!t) {
        tracee::resume(tid);
        return;
    }
    auto& p = *t->process;
    descriptors_.drop_copies(p.pid);  // what it closes at its end must be closed then
    if (p.borrowed) give_back(p, tid);
    if (p.departure && p.departure->step > Departure::Step::stopping) {           // killed on its way
        if (p.departure->step >= Departure::Step::told) end_what_is_left(p);
        breaks_away(p);
    }
    bool to_stop = p.departure && (p.departure->step == Departure::Step::stopping ||
                                   p.departure->precopy == Departure::Precopying::starts);
    if (to_stop && tid.value == p.pid.value) stay(p, kLeaderless);
    bool ours = t->exit_expected || p.ending || p.exec_in_progress || !p.away || p.guest_gone || !link_up_;
    if (!ours) {                                  // killed from outside: its guest must be gone first (F11)
        kill_guest_first(p, tid, 0);
        return;
    }
    if (is_last(*t)) write_stats();
    t->state = Thread::State::ended;
    if (auto parent = undoer_of(tid)) hold_waiting_threads(*parent);
    tracee::resume(tid);
    if (p.homecoming) make_room(p);               // which may have waited for that
    if (p.to_be_let_go && tid.value == p.pid.value) look_for_taken_over();
}

// Whoever made it gets its number all the same: a child may be killed at any time.
void Job::died_before_it_was_ready(Thread& t) {
    t.state = Thread::State::ended;
    if (auto maker = thread(t.made_by)) finish_clone_if_ready(*maker);
}

// It has ended before the node could make its half, which is to end at once, and unseen.
void Job::end_guest_of(HomePid pid) {
    if (came_home_.insert(pid).second && link_up_) link_.send(FrameType::kill, 0, KillFrame{pid});
}

void Job::start_thread_exit(Thread& t, const CallHead& head, const CallOrigin& from) {
    ActiveCall active{.from = from, .since = std::chrono::steady_clock::now()};
    active.call = {.tid = t.tid, .nr = head.nr, .guest = head.args};
    if (setup_.trace_file) trace(t.tid, fmt::format("exit({})", head.args[0]), head.nr, 0, "deputy");
    t.active = std::move(active);
    t.exit_expected = true;
    auto tid = t.tid;
    post(t, {op(SYS_exit, {head.args[0]})}, true);
    see_it_end(tid);
}

// Its guest doesn't wait for that: what comes next must find it ended (C1), and reaped, or /proc lists it; but a main thread
// isn't before all others.
void Job::see_it_end(HomeTid tid) {
    wait_for_deputy(tid, [](const Thread& t) {
        return t.state == Thread::State::calling || (t.state == Thread::State::ended && t.tid.value != t.process->pid.value);
    });
}

// Sees to its stops, and to nothing else, while `is_at_it`. Not while its process is stopped or held: that may last.
void Job::wait_for_deputy(HomeTid tid, bool (*is_at_it)(const Thread&)) {
    auto busy = [&](Thread* t) { return t && is_at_it(*t) && !t->process->stopped && t->process->held.empty(); };
    int status = 0;
    while (busy(thread(tid))) {
        auto t = thread(tid);
        bool is_main = tid.value == t->process->pid.value;
        if (is_main ? !tracee::wait_stop(tid, status) : waitpid(tid.value, &status, __WALL) != tid.value) return;
        if (WIFSTOPPED(status)) on_stop(tid, status);
        else on_thread_ended(tid, status);
    }
}

void Job::on_thread_ended(HomeTid tid, int) {
    auto t = thread(tid);
    auto announced = announced_.extract(tid);
    auto maker = t ? t->made_by : announced ? announced.mapped() : HomeTid();
    stopped_early_.erase(tid);
    if (!t && !announced && somebody_clones()) ended_early_.insert(tid);
    auto parent = undoer_of(tid);
    auto pid = t ? t->process->pid : HomePid();
    forget(tid);
    // A main thread's end is told last (delay_group_leader() in the kernel's exit.c). Who has taken over its number to execute
    // another program, and was killed before that began, is never heard of under his own.
    std::vector<HomeTid> taken_over;
    if (auto whole = process(HomePid(tid.value)))
        for (auto& [other, its] : whole->threads) taken_over.push_back(other);
    for (auto other : taken_over) forget(other);
    if (auto p = process(pid)) leave_if_all_rest(*p);
    if (auto waits = thread(maker)) finish_clone_if_ready(*waits);
    end_unborn_of(tid);
    end_nobodys_children();
    if (parent) reap_unseen(*parent);
}

}  // namespace omx
