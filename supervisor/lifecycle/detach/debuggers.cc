// A program that debugs another one comes home for it, and the kernel gives a process one tracer only: so whom it debugs we let go
// of, and itself, too, for what it starts from then on would be ours from its first moment.
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {
// For whom nothing moves on its way home: it may be in a call that can't be left, and wait there for who wants to debug it.
constexpr std::chrono::seconds kPatience{3};

// Upwards: of /proc's list of children some may be missing while others end (proc(5)).
bool descends_from(HomePid pid, HomePid ancestor) {
    while (pid.value > 1 && pid != ancestor) pid = parent_of(pid);
    return pid == ancestor;
}

bool is_under_way(const DeputyProcess& p) {
    return p.coming_ahead || (p.homecoming && p.homecoming->state.phase() > MigrationPhase::dumping);
}
}  // namespace

void Detacher::let_go_for_debugger(HomePid pid, const Reason& reason) {
    auto p = table_.process(pid);
    if (!p) return;
    p->state.want_detach();
    p->state.want_home(reason);
    if (p->departure) outgoing_.stay(*p, reason);
    if (p->homecoming && !p->state.is_remote()) leave_calls(*p);
    detach_at_home(*p);
}

// The same program's other processes that are here will start some, or debug, too, and so will the parent of who asks to be traced.
// Who is away comes home when it makes such a call itself; but not whom a debugger has started: from now on nothing tells us when it
// takes hold of one. Gives those, all of whom it can debug only once we have let go of them.
std::vector<HomePid> Detacher::let_go_of_debugging_family(const Process& p, bool is_debugged) {
    auto debugger = is_debugged ? parent_of(p.pid) : p.pid;
    auto is_here = [](const Process& other) { return !other.state.is_remote() || other.homecoming; };
    auto known = table_.process(debugger);
    bool goes_free = known && is_here(*known);
    std::vector<HomePid> family, started;
    for (auto& [pid, other] : table_.processes()) {
        if (pid == p.pid) continue;
        if (goes_free && pid != debugger && descends_from(pid, debugger)) started.push_back(pid);
        else if ((pid == debugger || other->program == p.program) && is_here(*other)) family.push_back(pid);
    }
    for (auto& some : {family, started})
        for (auto pid : some) let_go_for_debugger(pid, p.why);
    return started;
}

// Of a thread that has come home for its ptrace(2) and stands in front of it. True: it has to wait until its call can succeed.
bool Detacher::waits_to_debug(const Thread& t, const user_regs_struct& regs) {
    bool begins_anew = static_cast<int64_t>(regs.orig_rax) >= 0;
    if ((begins_anew ? regs.orig_rax : regs.rax) != SYS_ptrace) return false;
    auto pid = t.process->pid;
    auto others = let_go_of_debugging_family(*t.process, regs.rdi == PTRACE_TRACEME);
    HomePid target(t.process->ids.find(static_cast<pid_t>(regs.rsi)).value);
    bool takes = regs.rdi == PTRACE_ATTACH || regs.rdi == PTRACE_SEIZE;
    if (takes && table_.process(target) && target != pid && std::ranges::find(others, target) == others.end()) {
        let_go_for_debugger(target, t.process->why);
        others.push_back(target);
    }
    if (others.empty()) return false;
    debuggers_.push_back({.tid = t.tid, .pid = pid, .others = std::move(others)});
    taken_over_look_.ring_in(look_again_in_);
    return true;
}

// In each turn of the loop. Whom there is no room for at home stays on its node (stays.cc): then the call fails. Who waits
// himself, to debug or to be debugged, will be free at once.
void Detacher::let_debuggers_go_on() {
    if (debuggers_.empty()) return;
    auto now = std::chrono::steady_clock::now();
    auto holds_up = [&](const Debugger& d, HomePid other) {
        auto p = table_.process(other);
        return p && p->state.is_to_detach() && std::ranges::find(debuggers_, other, &Debugger::pid) == debuggers_.end() &&
               (is_under_way(*p) || now - d.since < kPatience);
    };
    auto waits = [&](const Debugger& d) {
        return std::ranges::any_of(d.others, [&](auto other) { return holds_up(d, other); });
    };
    std::vector<Debugger> waiting, ready;
    std::ranges::partition_copy(debuggers_, std::back_inserter(waiting), std::back_inserter(ready), waits);
    debuggers_ = std::move(waiting);
    for (auto& d : ready)
        if (auto t = table_.thread(d.tid); t && t->call.is_at_home()) let_go(*t);
}

}  // namespace omx
