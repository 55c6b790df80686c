// Nice values, scheduling classes and CPUs of deputies are home's kernel's affair. It may refuse a change, or make it
// for a whole group: so after each such call it is asked what is now, and the node is told, ahead of the call's reply.
// What others change (renice, taskset) is found by looking now and then.
#include "supervisor/links/node/scheduling_sync.h"

#include <sys/resource.h>
#include <sys/syscall.h>

#include "loader/os/scheduling.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "protocol/base/clocks.h"

namespace omx {

using namespace std::chrono;

void SchedulingSync::follow_scheduling(Thread& caller, const HomeCall& call) {
    constexpr int kIoprioOfThread = 1;                             // IOPRIO_WHO_PROCESS
    auto follow = [&](Thread& t) {
        if (call.nr == SYS_ioprio_set) t.process->identity_changed = true;      // its reads are no longer as ours
        else tell_scheduling(t);
    };
    bool names_who = call.nr == SYS_setpriority || call.nr == SYS_ioprio_set;
    auto who = static_cast<int>(call.guest[0]);
    bool one = !names_who || who == (call.nr == SYS_setpriority ? PRIO_PROCESS : kIoprioOfThread);
    auto number = static_cast<pid_t>(call.guest[names_who ? 1 : 0]);
    if (!one)
        for (auto& [tid, t] : table_.threads()) follow(*t);
    else if (auto t = number ? table_.thread(caller.process->ids.find(number)) : &caller)
        follow(*t);
}

void SchedulingSync::tell_scheduling(Thread& t) {
    auto& p = *t.process;
    bool told = !t.call.is_at_home() && !t.call.has_ended();
    if (!told || !p.state.is_remote() || p.state.is_exiting() || p.homecoming || old_copies_.has_late_image(p.pid) ||
        !session_.is_up())
        return;
    auto now = scheduling_of(t.tid);
    if (!now || *now == t.scheduling) return;
    t.scheduling = std::move(*now);
    link_.send(FrameType::scheduling, 0, SchedulingFrame{t.tid, t.scheduling});
}

// As long as anything is away: for what changes without a word to us.
void SchedulingSync::look_at_scheduling() {
    constexpr int kShareOfTime = 1000;
    auto began = thread_cpu_time();           // By the wall clock, one preemption would delay the next look by minutes.
    for (auto& [tid, t] : table_.threads()) tell_scheduling(*t);
    for (auto& [pid, p] : table_.processes())
        if (kept_.has_removed(pid) || kept_.has_changed(pid)) hooks_.ask_what_is_mapped(*p);
    if (table_.count_away() == 0) return;
    auto pause = std::max<nanoseconds>(seconds(1), kShareOfTime * (thread_cpu_time() - began));
    scheduling_look_.ring_in(pause);
}

void SchedulingSync::join(MigrationRegistry& registry) {
    registry.add({
        .resume = [this](Process& p, Resumption how) {
            bool arrives = how == Resumption::started_on_node || how == Resumption::left_home || how == Resumption::moved_on;
            if (arrives && !scheduling_look_.is_set()) look_at_scheduling();
            if (how != Resumption::moved_on) return;
            for (auto& [tid, t] : p.threads) tell_scheduling(*t);
        }});
}

}  // namespace omx
