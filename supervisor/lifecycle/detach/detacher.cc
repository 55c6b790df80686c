// Programs that stay at home, from their exec on: those that can't leave go on there traced, for their children may
// leave; those that being traced would change are let go for good, and with them all that they will start.
#include "supervisor/lifecycle/detach/detacher.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <csignal>

#include "loader/os/task_status.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/lifecycle/exec/exec_again.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/records/rest_frame.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {

// In the stop behind a successful execve. Its guest, which the node holds before its own execve, must be gone before
// anything runs at home.
void Detacher::stay_home(Process& p, Judgement why) {
    p.state.hold_program(std::move(why));
    if (!p.state.has_guest() || !session_.is_up()) return settle_at_home(p);
    p.state.outdate_guest();
    old_copies_.send_kill(p);
}

void Detacher::settle_at_home(Process& p) {
    HomeTid tid(p.pid.value);
    auto retry = [this, pid = p.pid] {
        if (auto held = table_.process(pid); held && held->state.is_held_at_exec() && !held->state.holds_threads()) settle_at_home(*held);
    };
    if (hooks_.hold_for_shared_files(p.pid, tid, retry)) return;
    p.state.forget_guest();
    if (!p.state.holds_threads()) p.state.cancel_exit();
    p.program = program_of(p.pid);
    p.remote_cpu.roll_back();  // a report that no total has followed
    if (p.state.is_held_for(Hold::hand_over)) return p.is_now(false, Cause::about_to_begin), p.state.ask(Next::place_program);
    auto [hold, reason, cause] = *p.state.release_program();
    p.is_now(false, {cause, reason});
    if (hold != Hold::exec_again) p.state.run_program();
    stats_.processes.push_back({p.pid.value, p.program, "home", reason, 0, 0, 0, 0});
    tracee::die_with_supervisor(tid, false);
    if (p.watch.forbids_success && (hold == Hold::let_go || hold == Hold::exec_again)) {
        report_.say(fmt::format("{} is not run, because it cannot be traced and a write of its job has failed", p.program));
        p.watch.forces_exit = true;
    }
    switch (hold) {
        case Hold::keep:
        case Hold::await_node:
            table_.thread(tid)->call.run_at_home();
            hooks_.on_program_at_home(p);
            return go_on_at_home(p, tid);
        case Hold::let_go:
            return let_go(p);
        case Hold::exec_again:
            return exec_again(p);
        case Hold::hand_over:
            return;                                  // see above
    }
}

void Detacher::let_go(Process& p) { let_go(*table_.thread(HomeTid(p.pid.value))); }

// Let go where the kernel looks at signals, a thread would handle one that comes before it runs again as if that had
// ended its call: a wait for a child would say EINTR at that child's SIGCHLD. A moment later it would handle an alarm,
// and then wait for ever. So it is let go at the entry of its call, which finds such signals pending. False: it is
// gone.
bool Detacher::enter_call_again(HomeTid tid) {
    siginfo_t stop{};
    user_regs_struct regs;
    uint64_t mask = 0;
    bool is_our_stop = tracee::signal_info(tid, stop) && stop.si_code == (SIGTRAP | PTRACE_EVENT_STOP << 8);
    if (!is_our_stop || !tracee::registers(tid, regs) || !may_enter_again(tid, regs) || !tracee::signal_mask(tid, mask)) return true;
    return tracee::set_signal_mask(tid, ~uint64_t{0}) && injector_.reach_call_stop(tid) && tracee::set_signal_mask(tid, mask);
}

// Yama lets nobody take hold of a process but its ancestors and whom it has named, which only it can do. False: it is
// gone.
bool Detacher::name_next_tracer(Thread& t) {
    auto next = requests_.next_tracer_of(t.process->pid);
    siginfo_t stop{};
    if (!next || !tracee::signal_info(t.tid, stop) || stop.si_code >> 8 != PTRACE_EVENT_STOP) return true;
    auto tracer = std::strtoull(std::exchange(next->place, {}).c_str(), nullptr, 10);
    auto instruction = tracee::syscall_instruction_in(t.tid);
    int status = 0;
    if (!instruction || t.process->ids.is_nested() || TaskStatus(t.tid).has_filter_of_its_own()) return true;
    return injector_.call_in_place(t.tid, *instruction, SYS_prctl, {PR_SET_PTRACER, tracer}, status).has_value();
}

void Detacher::let_go(Thread& t) {
    auto tid = t.tid;
    report_.write_stats_at_end_of(t);
    if (auto sleep = sleep_of(tid, t.sleeps_here, [&] { return slept(t); })) t.process->left_asleep.push_back(*sleep);
    poll_before_rest(t);
    disarm_tripwires(*t.process, tid);
    for (auto& path : procfs_.leave_texts_to_kernel(t))
        report_.say(fmt::format("process {} is detached while it reads {}, and may get a torn line unless it begins that file again",
                                t.process->pid.value, path));
    if (!name_next_tracer(t) || !enter_call_again(tid)) return;
    if (auto process = KnownProcess::of(t.process->pid)) report_.note({JobEvent::Kind::untraced, 0, *process});
    // Nothing else would keep it from exiting with status 0.
    if (t.process->watch.forces_exit) kill(t.process->pid.value, SIGKILL);
    tracee::detach(tid);
    termination_.forget(tid);
}

// One of its threads that isn't ours may execute another program, which takes over the number of the main thread, ours still:
// the kernel doesn't tell us of that, ever (de_thread() in its exec.c releases it).
void Detacher::look_for_taken_over() {
    constexpr std::chrono::milliseconds kFirst{1}, kLast{1000};
    std::vector<HomeTid> lost;
    bool more = !debuggers_.empty();               // each turn of the loop looks whether they may go on
    for (auto& [pid, p] : table_.processes()) {
        auto t = table_.thread(HomeTid(pid.value));
        if (!t || !t->call.has_ended() || !p->state.is_to_detach()) continue;
        bool ours = tracee::is_ours(t->tid);
        if (!ours) lost.push_back(t->tid);
        more |= ours;
    }
    for (auto tid : lost) termination_.forget(tid);
    if (!more) return void(look_again_in_ = kFirst);
    taken_over_look_.ring_in(look_again_in_);
    look_again_in_ = std::min(look_again_in_ * 2, kLast);
}

void Detacher::exec_again(Process& p) {
    HomeTid tid(p.pid.value);
    user_regs_struct fresh{};
    if (tracee::registers(tid, fresh) && point_at_exec(tid, fresh)) return let_go(p);
    p.fresh = fresh;
    tracee::resume_to_syscall_stop(tid);
}

// Its memory is closed to us, and here is the first place where it can be made to open it.
void Detacher::on_first_call(Process& p) {
    HomeTid tid(p.pid.value);
    auto fresh = *std::exchange(p.fresh, std::nullopt);
    p.state.run_program();
    user_regs_struct call{};
    if (!tracee::registers(tid, call) || !replace_by_opening(tid, call)) {
        tracee::resume(tid);
        return;
    }
    if (!injector_.reach_call_stop(tid)) return;
    if (point_at_exec(tid, fresh)) return let_go(p);
    rewind_call(call);  // it stays as it is, and makes its call now
    tracee::set_registers(tid, call);
    tracee::resume(tid);
}

// ---- a supervisor that is asked to end ----

// By SIGTERM, SIGINT or SIGHUP. Nothing may be lost by that (F15): what is at home goes on untraced, what is away comes
// home and does so, too. A repeated signal only reports how far that is.
void Detacher::on_asked_to_end() {
    if (!std::exchange(asked_to_end_, true)) return call_all_home("asked to end", "");
    uint64_t bytes = 0;
    for (auto& [pid, p] : table_.processes()) bytes += p->homecoming ? p->homecoming->bytes : p->coming_ahead ? p->coming_ahead->bytes : 0;
    call_all_home("still waiting", fmt::format("; {:.1f} MiB have arrived", static_cast<double>(bytes) / (1 << 20)));
}

// Each process of the node that gets a stop signal reports it.
void Detacher::leave_node(std::string_view why) {
    if (!std::exchange(has_left_node_, true)) call_all_home(why, "");
}

void Detacher::call_all_home(std::string_view why, std::string_view warning) {
    auto away = table_.count_away();
    std::vector<HomePid> leaving;                  // they need not go all the way only to come back
    for (auto& [pid, p] : table_.processes())
        if (p->departure && (p->departure->state.phase() != MigrationPhase::freezing || !p->departure->expected_there)) leaving.push_back(pid);
    for (auto pid : leaving)
        if (auto p = table_.process(pid); p && p->departure) outgoing_.stay(*p, Cause::called_off);
    for (auto& [pid, p] : table_.processes()) p->state.call_off_return(false), p->state.want_home(Cause::asked);
    if (away) report_.say(fmt::format("{}: {} process{} home{}", why, away, away == 1 ? " comes" : "es come", warning));
    else if (asked_to_end_) report_.write_stats();
}

// A journey can't be: whoever is at home goes on without us, or as soon as he is out of our code. Others may be away.
void Detacher::let_go_who_is_home() {
    for (auto& [pid, p] : table_.processes()) {
        if (p->state.is_remote()) continue;
        p->state.want_detach();
        detach_at_home(*p);
    }
}

// Who writes on with our help would lose count.
bool Detacher::may_end() const {
    return asked_to_end_ && table_.count_away() == 0 &&
           std::ranges::none_of(table_.threads(), [](auto& t) { return t.second->long_write.has_value(); });
}

// Each thread at its next stop: see on_event_stop. Who has begun to leave, or to come home, may be in the deputy's code, and is let
// go when it is out of it: stay_here, leave_blob.
void Detacher::detach_at_home(Process& p) {
    if (!p.is_in_its_own_code()) return;
    std::vector<Thread*> running;
    for (auto tid : tasks_of(p.pid))
        if (auto t = table_.thread(tid); t && !t->to_stop) running.push_back(t);
    for (auto t : running) t->asleep = asleep(t->tid);             // while none of them stands still
    for (auto t : running) interrupt(*t);
    taken_over_look_.ring_in(look_again_in_);      // the main thread may be nobody's any more
}

DeputyProcess& Detacher::take_on(const HeldProcess& held) {
    auto& p = table_.add_process(held.pid);
    p.untraced_before = held.runs;
    if (held.runs) p.program = program_of(p.pid), p.is_now(false, "it was running here");
    for (auto tid : held.threads)
        if (auto& t = table_.add_thread(p, tid, 0); held.runs) t.call.run_at_home();
    for (auto& sleep : held.asleep)
        if (p.threads.contains(sleep.tid)) table_.thread(sleep.tid)->sleeps_here = if_still_in(sleep);
    p.remote_cpu = held.remote_cpu;
    p.cpu_needs = CpuNeeds(held.cpu_suspects);
    p.steering = held.runs ? held.steering : setup_.rules.steering;
    if (auto given = setup_.rules.steering.recover; given != RecoverMode::unset) p.steering.recover = given;
    if (p.remote_cpu.must_be_added_at_home()) {  // its calls can be watched only from a stop on
        for (auto& [tid, t] : p.threads) t->asleep = asleep(tid);
        for (auto& [tid, t] : p.threads) interrupt(*t);
    }
    return p;
}

void Detacher::join(MigrationRegistry& registry) {
    registry.add({.resume = [this](Process& p, Resumption how) {
        if (how == Resumption::stayed_on_node && (asked_to_end_ || has_left_node_) && !p.state.is_wanted_home())
            report_.say(fmt::format("{} {}", p.program, p.why.text));
        bool has_arrived = how == Resumption::started_on_node || how == Resumption::left_home || how == Resumption::moved_on;
        if (has_arrived && has_left_node_ && p.state.is_remote()) p.state.want_home(Cause::asked);
    }});
}

}  // namespace omx
