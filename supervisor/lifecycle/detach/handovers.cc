#include "supervisor/lifecycle/detach/handovers.h"

#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/lifecycle/detach/handed_process.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/lifecycle/tasks/usage_watch.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/records/dispositions.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tracing/seizing.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {
namespace {

// A thread does not stop while it waits for the child of a vfork, or for a disk.
constexpr std::chrono::seconds kStopPatience{2};
constexpr const char* kEndsOrExecutes = "it is about to end, or to execute another program";

bool needs_to_name_tracer() {
    static const bool needs = ptrace_scope() != 0 && !may_trace_anybody();
    return needs;
}

bool starts_program(const Purpose& purpose) {
    return purpose.kind == Purpose::Kind::place_program || purpose.kind == Purpose::Kind::start_program;
}

// For a process whose threads are stopped. Returns the system call instruction at which they can wait.
Result<uint64_t> parking_site(const DeputyProcess& p) {
    if (TaskStatus(p.pid).has_filter_of_its_own()) return fail("it has a system call filter");
    if (tracee::is_closed(HomeTid(p.pid.value))) return fail("no other supervisor could trace it");
    for (const auto& [tid, t] : p.threads) {
        user_regs_struct regs{};
        if (!tracee::registers(tid, regs)) return fail(kEndsOrExecutes);
        if (!is_64_bit(regs)) return fail("it runs 32-bit code");
        if (tracee::intercepts_own_calls(tid))
            return fail("it intercepts its own system calls (syscall user dispatch)");
    }
    auto site = tracee::syscall_instruction_in(HomeTid(p.pid.value));
    if (!site) return fail("it has no vDSO");
    return *site;
}

}  // namespace

Result<Handovers::Pending> Handovers::prepare(const std::vector<HomePid>& pids, SupervisorId to,
                                              const Purpose& purpose) {
    if (!group_.leader()) return fail("the first supervisor of its job has ended");
    if (table_.keeps_all_at_home()) return fail(kIsBeingSaved);
    Pending pending{.pids = pids, .to = to, .purpose = purpose};
    for (auto pid : pids) {
        const auto* p = table_.process(pid);
        auto lock = OMX_VALUE(p && p->state.is_handing_over() ? fail(kChangesSupervisor) : lock_handover(pid));
        pending.locks.push_back(std::move(lock));
    }
    return pending;
}

Status Handovers::give(const std::vector<HomePid>& pids, SupervisorId to, const Purpose& purpose, OnEnd on_end) {
    auto pending = OMX_VALUE(prepare(pids, to, purpose));
    OMX_TRY(has_all_stopped(pending));
    for (auto pid : pids) OMX_TRY(may_interrupt_calls(pid));
    for (auto pid : pids) {
        table_.process(pid)->state.begin_handover();
        auto& threads = table_.process(pid)->threads;
        for (auto& [tid, t] : threads) t->asleep = asleep(tid);
        for (auto& [tid, t] : threads) interrupt(*t);
    }
    pending.on_end = std::move(on_end);
    pending.deadline = std::chrono::steady_clock::now() + kStopPatience;
    pending_.push_back(std::move(pending));
    patience_.ring_in(kStopPatience);
    return {};
}

Status Handovers::give_stopped(Process& p, SupervisorId to, const Purpose& purpose) {
    auto pid = p.pid;
    auto pending = OMX_VALUE(prepare({pid}, to, purpose));
    OMX_TRY(find_sites(pending));
    pending.stops[HomeTid(pid.value)] = 0;
    if (auto named = name_leader_as_tracer(pending); !named) return named.error().code == ESRCH ? Status() : named;
    commit(pending);
    return {};
}

bool Handovers::on_event_stop(Thread& t, int status) {
    if (pending_.empty() || !t.process->is_in_its_own_code()) return false;
    for (auto& pending : pending_) {
        if (!std::ranges::count(pending.pids, t.process->pid) || !t.call.is_at_home()) continue;
        pending.stops[t.tid] = status;
        t.call.rest();
        return true;
    }
    return false;
}

// An error says why they cannot be handed over.
Result<bool> Handovers::has_all_stopped(const Pending& pending) {
    bool has_all = true;
    for (auto pid : pending.pids) {
        auto* p = table_.process(pid);
        if (!p) return fail(kEndsOrExecutes);
        if (auto answer = may_stop_for(*p, Operation::hand_over); is_refusal(answer))
            return fail(std::string(explain(answer)));
        const auto* lead = table_.thread(HomeTid(pid.value));
        if (!lead || lead->call.has_ended()) return fail(std::string(kLeaderless));
        auto has_stopped = [](const auto& each) { return each.second->call.state() == Thread::State::resting; };
        if (!std::ranges::all_of(p->threads, has_stopped)) {
            has_all = false;
        } else if (TaskStatus(pid).number("Threads") != p->threads.size()) {
            if (has_kernels_threads(pid)) return fail(std::string(kHasRing));
            has_all = false;
        }
    }
    return has_all;
}

void Handovers::tend() {
    for (auto at = pending_.begin(); at != pending_.end();) {
        auto is_ready = has_all_stopped(*at);
        if (is_ready && !*is_ready && std::chrono::steady_clock::now() < at->deadline) {
            // A thread that is new, or has executed a program, has not been asked yet.
            for (auto pid : at->pids)
                for (auto& [tid, t] : table_.process(pid)->threads)
                    if (t->call.is_at_home() && !t->to_stop) interrupt(*t);
            ++at;
            continue;
        }
        auto pending = std::move(*at);
        at = pending_.erase(at);
        Status done = !is_ready ? std::unexpected(is_ready.error()) : *is_ready ? Status() : fail("it does not stop");
        if (done) done = find_sites(pending);
        if (done) done = name_leader_as_tracer(pending);
        done ? commit(pending) : resume_stopped(pending);
        pending.on_end(done ? "" : done.error().what);
    }
}

void Handovers::resume_stopped(const Pending& pending) {
    for (auto pid : pending.pids)
        if (auto* p = table_.process(pid)) p->state.end_handover();
    for (auto [tid, status] : pending.stops) {
        auto* t = table_.thread(tid);
        if (!t || t->call.state() != Thread::State::resting) continue;
        t->call.run_at_home();
        t->process->state.ask(Next::replay_stop, tid, status);
    }
}

Status Handovers::find_sites(Pending& pending) {
    for (auto pid : pending.pids) {
        auto site = OMX_VALUE(parking_site(*table_.process(pid)));
        pending.sites[pid] = site;
    }
    return {};
}

// Yama lets only a process's ancestors seize it, and the process that it has named, with its descendants. The error's
// code is ESRCH if a process has been killed meanwhile.
Status Handovers::name_leader_as_tracer(Pending& pending) {
    if (!needs_to_name_tracer()) return {};
    for (auto pid : pending.pids) {
        HomeTid tid(pid.value);
        if (ptrace_scope() != 1) return fail("no other supervisor could trace it");
        auto& t = *table_.thread(tid);
        if (t.process->ids.is_nested()) {
            // It cannot see the leader, but Yama also admits the owner of its user namespace.
            auto its = namespace_of(tid, "user");
            if (its && its != namespace_of(HomeTid(getpid()), "user")) continue;
            return fail("no other supervisor could trace it");
        }
        if (t.call.state() == Thread::State::resting && WSTOPSIG(pending.stops[tid]) == SIGTRAP) {
            // The injected call would hide for how long the thread has waited.
            t.call.run_at_home();
            wait_on_at_home(t);
            t.call.rest();
        }
        auto leader = static_cast<uint64_t>(group_.leader());
        auto result =
            injector_.call_in_place(tid, pending.sites[pid], SYS_prctl, {PR_SET_PTRACER, leader}, pending.stops[tid]);
        if (!result) return std::unexpected(Error{kEndsOrExecutes, ESRCH});
        if (*result != 0) return fail("no other supervisor could trace it");
    }
    return {};
}

void Handovers::commit(Pending& pending) {
    Handover handover{.number = ++last_, .purpose = pending.purpose};
    for (auto pid : pending.pids) {
        auto& p = *table_.process(pid);
        for (auto& [tid, t] : p.threads) {
            if (t->call.state() != Thread::State::resting) continue;
            t->call.run_at_home();
            if (WSTOPSIG(pending.stops[tid]) == SIGTRAP && !std::exchange(t->stands, false)) wait_on_at_home(*t);
        }
        disarm_tripwires(p, HomeTid(pid.value));
        handover.processes.push_back(pack_and_park(p, pending.sites[pid], starts_program(pending.purpose)));
        Parcel parcel;
        registry_.save(p, parcel);
        handover.processes.back().saved = parcel.values();
        auto kind = pending.purpose.kind;
        if (kind != Purpose::Kind::keep && kind != Purpose::Kind::place_program) usage_.on_leaving(pid);
    }
    for (const auto& process : handover.processes) {
        record_event(FlightEvent::handover, process.pid.value);
        // A thread that cannot be detached has been killed, and its end is still reported here.
        for (const auto& thread : process.threads)
            if (tracee::detach(thread.parked.tid)) termination_.forget(thread.parked.tid);
    }
    locks_[handover.number] = std::move(pending.locks);
    group_.rows()[pending.to].arriving++;
    group_.send(pending.to, std::move(handover));
}

void Handovers::take_process(const HandedProcess& handed, std::vector<ParkedThread>& stopped) {
    std::vector<ParkedThread> threads;
    threads.reserve(handed.threads.size());
    for (const auto& thread : handed.threads) threads.push_back(thread.parked);
    if (table_.process(handed.pid) || !is_same_process(handed)) return;
    if (!take_hold(threads)) {
        TaskStatus status(handed.pid);
        bool is_killed = status.has_ended() || (status.pending() >> (SIGKILL - 1) & 1);
        if (!is_killed && status.number("TracerPid") == 0 && kill(handed.pid.value, SIGKILL) == 0)
            report_.say(
                fmt::format("process {} was ended, because no supervisor can trace it any more", handed.pid.value));
        // The ends of its threads are reported like those of unknown ones.
        for (const auto& thread : threads)
            if (thread.status) tracee::resume(thread.tid);
        return;
    }
    record_event(FlightEvent::handover, handed.pid.value);
    Parcel parcel(handed.saved);
    registry_.load(unpack(handed, table_), parcel);
    std::ranges::copy(threads, std::back_inserter(stopped));
}

bool Handovers::take(const Handover& handover, SupervisorId from) {
    std::vector<ParkedThread> stopped;
    for (const auto& process : handover.processes) take_process(process, stopped);
    HomeTid first(handover.processes.front().pid.value);
    bool has_first = std::ranges::count(stopped, first, &ParkedThread::tid) > 0;
    for (const auto& process : handover.processes)
        if (auto* p = table_.process(process.pid); p && handover.purpose.kind == Purpose::Kind::keep)
            usage_.on_settling(*p);
    group_.send(from, HandoverDone{handover.number});
    for (const auto& thread : stopped) {
        auto* t = table_.thread(thread.tid);
        if (!t) continue;
        bool is_plain_stop = thread.status >> 8 == (SIGTRAP | PTRACE_EVENT_STOP << 8);
        if (tracee::event_of(thread.status) != PTRACE_EVENT_STOP) {
            has_first &= thread.tid != first;
            t->process->state.ask(Next::replay_stop, thread.tid, thread.status);
        } else if (starts_program(handover.purpose)) {
            t->process->state.begin_program();
            t->call.prepare();
            // The kernel reports a stop for job control again when it is asked.
            if (!is_plain_stop) interrupt(*t);
        } else if (is_plain_stop) {
            if (handover.purpose.is_new_fork) interrupt(*t);
            go_on_at_home(*t->process, thread.tid);
        } else {
            t->process->state.ask(Next::replay_stop, thread.tid, thread.status);
        }
    }
    return has_first && table_.thread(first);
}

}  // namespace omx
