// Programs that stay at home, from their exec on: those that can't leave go on there traced, for their children may
// leave; those that being traced would change are let go for good, and with them all that they will start.
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "loader/image/thread_state.h"
#include "remote/process/guest_process_memory.h"
#include "supervisor/lifecycle/exec_again.h"
#include "supervisor/session/greeting.h"
#include "supervisor/job.h"

namespace omx {

// In the stop behind a successful execve. Its guest, which the node holds before its own execve, must be gone before
// anything runs at home.
void Job::stay_home(Process& p, Judgement why) {
    p.staying = std::move(why);
    if (!p.away || p.guest_gone || !link_up_) return settle_at_home(p);
    p.image_on_its_way = true;  // none is, but what its old threads still call gets no answer either
    send_kill(p);
}

void Job::settle_at_home(Process& p) {
    HomeTid tid(p.pid.value);
    p.ending = p.guest_gone = p.kill_sent = p.image_on_its_way = false;
    p.program = program_of(p.pid);
    auto [hold, reason, raises] = *std::exchange(p.staying, std::nullopt);
    if (hold == Hold::hand_over) return hand_over(p);
    p.is_now(false, reason);
    stats_.processes.push_back({p.pid.value, p.program, "home", reason, 0, 0, 0, 0});
    tracee::die_with_supervisor(tid, false);
    switch (hold) {
        case Hold::keep:
            thread(tid)->state = Thread::State::home;
            tracee::resume(tid);
            return;
        case Hold::let_go:
            return let_go(p);
        case Hold::exec_again:
            return exec_again(p);
        case Hold::hand_over:
            return;                                  // see above
    }
}

// Who has borrowed its parent's memory has to give it back first, when it executes or ends: else the parent would go on at once,
// without what the child has yet to write.
bool Job::may_be_let_go(const Process& p) { return p.to_be_let_go && p.is_in_its_own_code() && !p.borrowed; }

void Job::let_go(Process& p) { let_go(*thread(HomeTid(p.pid.value))); }

// Let go where the kernel looks at signals, a thread would handle one that comes before it runs again as if that had ended its
// call: a wait for a child would say EINTR at that child's SIGCHLD. A moment later it would handle an alarm, and then wait for ever.
// So it is let go at the entry of its call, which finds such signals pending. False: see make_call.
bool Job::enter_call_again(HomeTid tid) {
    siginfo_t stop{};
    user_regs_struct regs;
    uint64_t mask = 0;
    bool is_our_stop = tracee::signal_info(tid, stop) && stop.si_code == (SIGTRAP | PTRACE_EVENT_STOP << 8);
    if (!is_our_stop || !tracee::registers(tid, regs) || !may_enter_again(tid, regs) || !tracee::signal_mask(tid, mask)) return true;
    return tracee::set_signal_mask(tid, ~uint64_t{0}) && reach_call_stop(tid) && tracee::set_signal_mask(tid, mask);
}

// Yama lets nobody take hold of a process but its ancestors and whom it has named, which only it can do. False: see make_call.
bool Job::name_next_tracer(Thread& t) {
    auto is_next = [&](auto& a) { return a.pid == t.process->pid && a.wish == Wish::detach && !a.place.empty(); };
    auto next = std::ranges::find_if(askers_, is_next);
    siginfo_t stop{};
    if (next == askers_.end() || !tracee::signal_info(t.tid, stop) || stop.si_code >> 8 != PTRACE_EVENT_STOP) return true;
    auto tracer = std::strtoull(std::exchange(next->place, {}).c_str(), nullptr, 10);
    auto instruction = tracee::syscall_instruction_in(t.tid);
    int status = 0;
    if (!instruction || TaskStatus(t.tid).has_filter_of_its_own()) return true;
    return call_in_place(t.tid, *instruction, SYS_prctl, {PR_SET_PTRACER, tracer}, status).has_value();
}

void Job::let_go(Thread& t) {
    auto tid = t.tid;
    if (is_last(t)) write_stats();
    if (auto sleep = sleep_of(tid, t.sleeps_here, [&] { return slept(t); })) t.process->left_asleep.push_back(*sleep);
    if (!name_next_tracer(t) || !enter_call_again(tid)) return;
    tracee::detach(tid);
    forget(tid);
}

// One of its threads that isn't ours may execute another program, which takes over the number of the main thread, ours still:
// the kernel doesn't tell us of that, ever (de_thread() in its exec.c releases it).
void Job::look_for_taken_over() {
    constexpr std::chrono::milliseconds kFirst{1}, kLast{1000};
    std::vector<HomeTid> lost;
    bool more = !debuggers_.empty();               // each turn of the loop looks whether they may go on
    for (auto& [pid, p] : processes_) {
        auto t = thread(HomeTid(pid.value));
        if (!t || t->state != Thread::State::ended || !p->to_be_let_go) continue;
        bool ours = tracee::is_ours(t->tid);
        if (!ours) lost.push_back(t->tid);
        more |= ours;
    }
    for (auto tid : lost) forget(tid);
    if (!more) return void(look_again_in_ = kFirst);
    taken_over_look_.ring_in(look_again_in_);
    look_again_in_ = std::min(look_again_in_ * 2, kLast);
}

void Job::exec_again(Process& p) {
    HomeTid tid(p.pid.value);
    user_regs_struct fresh{};
    if (tracee::registers(tid, fresh) && point_at_exec(tid, fresh)) return let_go(p);
    p.fresh = fresh;
    tracee::resume_to_syscall_stop(tid);
}

// Its memory is closed to us, and here is the first place where it can be made to open it.
void Job::on_first_call(Process& p) {
    HomeTid tid(p.pid.value);
    auto fresh = *std::exchange(p.fresh, std::nullopt);
    user_regs_struct call{};
    if (!tracee::registers(tid, call) || !replace_by_opening(tid, call)) {
        tracee::resume(tid);
        return;
    }
    if (!reach_call_stop(tid)) return;
    if (point_at_exec(tid, fresh)) return let_go(p);
    call.rax = std::exchange(call.orig_rax, ~uint64_t{0});  // it stays as it is, and makes its call now
    call.rip -= 2;
    tracee::set_registers(tid, call);
    tracee::resume(tid);
}

// To the next stop at a system call, where that is certain to come at once. False: it is dying, which has been seen to.
// A stop for job control, which nothing can block, begins meanwhile but doesn't hold this thread up: here it is between
// two programs, or in front of a call of ours. We are told of it again when we ask, unless SIGCONT has ended it.
bool Job::reach_call_stop(HomeTid tid) {
    bool told = false;
    for (int signal = 0;;) {
        int status = 0;
        if (!tracee::resume_to_syscall_stop(tid, signal)) return false;
        if (!tracee::wait_stop(tid, status)) return on_thread_ended(tid, status), false;
        if (WSTOPSIG(status) == tracee::kSyscallStop) break;
        bool stops = tracee::event_of(status) == 0 && WSTOPSIG(status) == SIGSTOP;
        if (tracee::event_of(status) == PTRACE_EVENT_STOP) told = true;
        else if (!stops) return on_stop(tid, status), false;
        signal = stops ? SIGSTOP : 0;
    }
    if (auto t = thread(tid); t && (told || t->to_stop)) interrupt(*t);
    return true;
}

// Has a thread whose signals are blocked make one call, with these registers, which point at a system call instruction.
// It stands behind it then. Not by a single step: that would be a trap, and where SIGTRAP is blocked or ignored its action
// would be lost. False: it is ending, or another thread has executed a program in its place; that has been seen to.
bool Job::make_call(HomeTid tid, const user_regs_struct& regs) {
    tracee::set_registers(tid, regs);
    return reach_call_stop(tid) && reach_call_stop(tid);
}

// Of a thread in its own code, at a stop where it looks at signals. It stands as it did afterwards, at a stop of that `status`.
// Gives what the call has returned; nullopt: it doesn't stand there any more.
std::optional<int64_t> Job::call_in_place(HomeTid tid, uint64_t instruction, uint64_t nr, std::array<uint64_t, 2> args, int& status) {
    auto before = read_thread(tid);
    ProcessMemory memory;
    memory.through(tid);
    abort_restartable_sequence(before, memory);
    auto call = before.regs;
    call.rip = instruction, call.orig_rax = ~uint64_t{0};
    call.rax = nr, call.rdi = args[0], call.rsi = args[1];
    tracee::set_signal_mask(tid, ~uint64_t{0});
    if (!make_call(tid, call)) return std::nullopt;
    tracee::registers(tid, call);
    auto stands = stop_where_calls_restart(tid);
    if (!stands) return std::nullopt;
    status = *stands;
    tracee::set_registers(tid, before.regs);
    tracee::set_signal_mask(tid, before.blocked);
    return static_cast<int64_t>(call.rax);
}

// Until its first call a program that was closed to us is watched for that call, whatever else it meets, and who has
// borrowed its memory until it executes.
void Job::go_on_at_home(const Process& p, HomeTid tid, int signal) {
    auto t = p.threads.find(tid);
    if (p.fresh || p.borrowed || (t != p.threads.end() && t->second->long_write))
        tracee::resume_to_syscall_stop(tid, signal);
    else
        tracee::resume(tid, signal);
}

// ---- a supervisor that is asked to end ----

// By SIGTERM, SIGINT or SIGHUP. Nothing may be lost by that (F15): what is at home goes on untraced, what is away comes
// home and does so, too. Only a second one kills.
void Job::on_asked_to_end() {
    if (std::exchange(signalled_, true)) {
        say_job_is_over(link_);
        _exit(1);  // EXITKILL ends those that are away
    }
    end_at_home("asked to end", "; asked again before that, it ends them");
}

// Likewise when its node is to end.
void Job::end_at_home(std::string_view why, std::string_view warning) {
    auto away = count_away();
    asked_to_end_ = true;
    for (auto& [pid, p] : processes_) p->called_off = false, ask_home(*p, kAsked);
    if (away) say(fmt::format("{}: {} process{} home{}", why, away, away == 1 ? " comes" : "es come", warning));
    else write_stats();
}

// A journey can't be: whoever is at home goes on without us, or as soon as he is out of our code. Others may be away.
void Job::let_go_who_is_home() {
    residents_.clear();
    for (auto& [pid, p] : processes_) {
        if (p->away) continue;
        p->to_be_let_go = true, p->settles = false;
        detach_at_home(*p);
    }
}

// Who writes on with our help would lose count.
bool Job::may_end() const {
    return asked_to_end_ && count_away() == 0 &&
           std::ranges::none_of(threads_, [](auto& t) { return t.second->long_write.has_value(); });
}

size_t Job::count_away() const {
    auto needs_us = [](auto& p) {
        return p.second->away || p.second->homecoming || p.second->departure || p.second->borrowed;
    };
    return static_cast<size_t>(std::ranges::count_if(processes_, needs_us));
}

}  // namespace omx
