// Who has been brought home to stay is let go of, and taken hold of again when he is to leave: see residents.h.
#include <algorithm>

#include "loader/dump/common_files.h"
#include "loader/os/task_status.h"
#include "loader/tracing/tracee.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/lifecycle/detach/residents.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/seizing.h"
#include "supervisor/programs/policy/confinement.h"

namespace omx {

// Not if it couldn't be had back; and --stats and --trace have to see all, to the end.
void Detacher::settle_when_home(const Process& p) {
    if (job_clocks().time_namespace) return;                       // It would lose its CPU time from before the save.
    if (!setup_.saves.file.empty()) return;                        // Its signals have to wait for a save.
    if (confines_programs(setup_.rules.policy)) return;            // What it executes may have to be confined.
    if (!setup_.stats_file && !setup_.trace_file && (privileged_ || ptrace_scope() == 0)) to_settle_.insert(p.pid);
}

// In each turn of the loop.
void Detacher::settle_who_is_home() {
    auto done = std::erase_if(to_settle_, [&](HomePid pid) {
        auto p = table_.process(pid);
        if (!p || p->state.is_to_detach() || p->steering.must_be_kept() ||
            (p->state.is_remote() && !p->state.is_wanted_home()))
            return true;
        bool is_to_leave = requests_.is_requested(pid, Wish::away);
        if (p->may_begin(Operation::detach) != Permission::yes || p->fresh || is_to_leave) return false;
        auto lead = table_.thread(HomeTid(pid.value));
        if (!lead || lead->call.has_ended() || tracee::is_closed(lead->tid) || procfs_.is_in_a_text(*lead)) return true;
        p->state.set_detach(ProcessState::Detach::in_job);
        residents_.announce(pid);
        detach_at_home(*p);
        return true;
    });
    if (done) hooks_.tell_askers();
}

// With those who would have to leave with it. Whoever doesn't, after all, is let go of again.
Status Detacher::take_back_residents(HomePid pid) {
    auto residents = residents_.all();
    if (residents.empty()) return {};
    std::vector<HomePid> at_home;
    for (auto& each : residents) at_home.push_back(each.pid);
    for (auto& [other, p] : table_.processes())
        if (!p->state.is_remote()) at_home.push_back(other);
    auto mappings = shared_mappings_of(at_home);
    Status its;
    for (auto each : who_travels_with(pid, mappings)) {
        auto was = std::ranges::find(residents, each, &PlacedFrame::pid);
        if (was == residents.end()) continue;
        HeldProcess held{.pid = each, .runs = true, .asleep = residents_.asleep_of(each)};
        auto whole = hold_running(held);                           // of another one: it has ended, or keeps them all here
        if (each == pid) its = whole;
        if (held.threads.empty()) continue;
        auto& p = take_on(held);
        residents_.remove(each);
        p.why = was->why, p.moves = was->moves, p.calls = p.looked_at.calls = was->calls;
        if (!whole) p.state.set_detach(ProcessState::Detach::in_job);
        if (whole) settle_when_home(p);
        else if (!TaskStatus(each).number("CoreDumping").value_or(0)) detach_at_home(p);
    }
    // What they have started stays the job's without them.
    auto others = residents_.all();
    for (auto& each : residents)
        if (!table_.process(each.pid) && std::ranges::find(others, each.pid, &PlacedFrame::pid) == others.end()) residents_.add(each, {});
    return its;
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

}  // namespace omx
