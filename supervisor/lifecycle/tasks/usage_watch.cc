#include "supervisor/lifecycle/tasks/usage_watch.h"

#include <sys/syscall.h>

#include <algorithm>
#include <csignal>

#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {
namespace {

// Between two tasks nothing may be away for a moment, and to begin watching again interrupts every reader.
constexpr double kWatchLingerS = 5;

HomePid parent_process_of(HomePid pid) {
    constexpr int kParentField = 4;
    return HomePid(static_cast<pid_t>(TaskStat(pid)[kParentField]));
}

bool has_remote_figures(const DeputyProcess& p) { return p.remote_cpu.total() || !p.usage.is_empty(); }

// A wait that asks for no usage trips no wire, and a stranger may have got the child's id since then.
void count_replaced_children(DeputyProcess& p) {
    p.usage.children([&](HomePid child) {
        auto parent = is_reaped(child) ? HomePid() : parent_process_of(child);
        return parent != HomePid() && parent != p.pid;
    });
}

}  // namespace

void UsageWatch::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        if (how == Resumption::started_on_node || how == Resumption::left_home || how == Resumption::moved_on)
            on_leaving(p.pid);
        if (how == Resumption::left_home || how == Resumption::moved_on)
            for (auto child : p.usage.unwaited_children()) erase_on_node(child);
        // Its time on the node is committed only when its threads go on.
        if (how == Resumption::came_home) {
            p.watch.for_usage = traits_.may_read_usage(p.pid, p.program) || needs_watch(p);
            limits_.look_soon();
        }
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        readers_.forget(p.pid);
        p.tripwires.reset();
        if (end == ProgramEnd::exit) parents_.erase(p.pid);
        std::erase_if(arming_, [this](HomeTid tid) { return !table_.thread(tid); });
    };
    registry.add({.resume = resume, .forget = forget});
}

bool UsageWatch::has_remote_processes() {
    if (!group_.is_leader()) return true;
    if (remote_until_ == 0) return false;
    double now = monotonic_seconds();
    if (now < remote_until_) return true;
    auto is_remote = [](const auto& each) { return each.second->state.is_remote() || each.second->remote_cpu.total(); };
    auto is_used = [](const SupervisorRow& row) { return row.processes > 0 && row.pid != getpid(); };
    bool has_any = std::ranges::any_of(table_.processes(), is_remote) || std::ranges::any_of(group_.rows(), is_used);
    remote_until_ = has_any ? now + kWatchLingerS : 0;
    return has_any;
}

bool UsageWatch::needs_watch(Process& p) {
    if ((has_remote_figures(p) || parents_.contains(p.pid)) && traits_.may_read_usage(p.pid, p.program)) return true;
    return has_remote_processes() && traits_.may_read_processes(p.pid, p.program);
}

// It would not be watched if its job had never been saved.
bool UsageWatch::needs_only_own_time(Process& p) {
    return job_clocks().time_namespace && p.moves == 0 && p.usage.is_empty() && !parents_.contains(p.pid) &&
           !(has_remote_processes() && traits_.may_read_processes(p.pid, p.program));
}

// A thread's calls can be watched only from a stop on.
void UsageWatch::watch(Process& p) {
    if (p.tripwires && p.tripwires->is_armed() && p.tripwires->sees_only_own_time() && !needs_only_own_time(p)) {
        stop_threads(p);
        disarm_tripwires(p, p.threads.begin()->first);
    }
    if (p.watch.for_usage || p.remote_cpu.must_be_added_at_home() || p.state.is_remote() || p.state.is_to_detach() ||
        !needs_watch(p))
        return;
    p.watch.for_usage = true;
    stop_threads(p);
}

void UsageWatch::stop_threads(Process& p, HomeTid except) {
    for (auto& [tid, t] : p.threads) {
        if (!t->call.is_at_home() || tid == except) continue;
        arming_.insert(tid);
        if (t->to_stop) continue;
        t->asleep = asleep(tid);
        interrupt(*t);
    }
}

void UsageWatch::on_leaving(HomePid pid) {
    if (table_.count_away() == table_.processes().size())
        return void(remote_until_ = monotonic_seconds() + kWatchLingerS);
    bool is_first = !has_remote_processes();
    remote_until_ = monotonic_seconds() + kWatchLingerS;
    auto* parent = table_.process(parent_process_of(pid));
    if (parent && parents_.insert(parent->pid).second) watch(*parent);
    if (!is_first) return;
    for (const auto& [other, p] : table_.processes())
        if (other != pid && !p->state.is_exiting()) watch(*p);
}

void UsageWatch::on_settling(Process& p, const Process* parent) {
    if (p.remote_cpu.total()) limits_.look_soon();
    p.watch.for_usage =
        parent ? parent->watch.for_usage && has_remote_processes() && traits_.may_read_processes(p.pid, p.program)
               : needs_watch(p);
    if (!parent) return;
    if (p.watch.for_usage && parent->tripwires) p.tripwires = parent->tripwires->for_child(p);
    auto seen_id = static_cast<pid_t>(parent->ids.id_of(HomeTid(p.pid.value)));
    table_.process(parent->pid)->usage.on_id_reused(p.pid, seen_id);
}

void UsageWatch::on_exit(Process& p) {
    if (!p.state.is_remote() && !has_remote_figures(p) && !parents_.contains(p.pid)) return;
    if (!group_.rows().empty()) group_.hear();
    auto own = p.state.is_remote() ? p.used : p.remote_cpu.total().value_or(CpuTimeUsed());
    NodeUsage used{own.user_us + own.childrens_user_us, own.system_us + own.childrens_system_us, p.usage.peak_kib()};
    count_replaced_children(p);
    used.add(p.usage.children(is_reaped));
    if (used.is_empty()) return;
    ChildEnded ended{p.pid, parent_process_of(p.pid), used, p.pid.value};
    if (p.ids.is_nested()) ended.seen_id = static_cast<pid_t>(PidView(ended.parent).id_of(HomeTid(p.pid.value)));
    if (!on_child_ended(ended)) pass_on(ended);
}

// The parent's supervisor reads its channel before it answers a wait. Only a message that the leader has to pass on
// could come too late for that, so the child is held until it has arrived.
void UsageWatch::pass_on(const ChildEnded& ended) {
    auto to = group_.supervisor_of(HomeTid(ended.parent.value));
    if (!to && !group_.is_leader()) to = kLeader;
    if (!to || *to == group_.id()) return;
    if (group_.is_leader() || *to == kLeader)
        group_.send(*to, ended);
    else
        group_.ask(std::array{*to}, ended);
}

bool UsageWatch::on_child_ended(const ChildEnded& ended) {
    auto* parent = table_.process(ended.parent);
    if (!parent) return false;
    if (parent->state.is_remote()) erase_on_node(ended.pid);
    // The kernel does not count the children of a parent that ignores their ends.
    if (TaskStatus(parent->pid).mask("SigIgn") & bit(SIGCHLD)) return true;
    parent->usage.add_child(ended.pid, ended.seen_id, ended.used, is_reaped);
    if (parents_.insert(parent->pid).second) watch(*parent);
    return true;
}

// A node would add what it knows of the child once more.
void UsageWatch::erase_on_node(HomePid child) {
    if (session_.is_up()) link_.send(FrameType::used, 0, UsedFrame{child, {}});
}

bool UsageWatch::on_call_stop(Thread& t) {
    auto& p = *t.process;
    arming_.erase(t.tid);
    user_regs_struct regs{};
    if (!tracee::registers(t.tid, regs)) return false;
    bool is_entry = static_cast<int64_t>(regs.rax) == -ENOSYS;
    if (!is_entry && reads_usage(regs.orig_rax)) group_.hear();
    if (!is_entry && (regs.orig_rax == SYS_getrusage || regs.orig_rax == SYS_times)) count_replaced_children(p);
    on_watched_call(t, regs);
    if (!is_entry && !has_remote_figures(p) && !parents_.contains(p.pid) && !has_remote_processes() &&
        std::exchange(p.watch.for_usage, false))
        readers_.finish_texts(t);
    tell_tripwires(t, regs);
    const bool is_plain = is_64_bit(regs) && !p.fresh && !p.borrowed && !t.long_write;
    const bool is_held = is_plain && is_entry && readers_.on_call_entry(t, regs);
    if (!p.is_watched()) disarm_tripwires(p, t.tid);
    return is_held || (is_plain && !arm_tripwires(t, regs));
}

void UsageWatch::tell_tripwires(Thread& t, const user_regs_struct& regs) {
    auto& p = *t.process;
    if (p.tripwires && p.tripwires->is_armed() && may_install_filter(regs)) {
        stop_threads(p, t.tid);
        disarm_tripwires(p, t.tid);
    }
    if (!p.tripwires && (p.watch.for_usage || p.remote_cpu.must_be_added_at_home()))
        p.tripwires = std::make_shared<Tripwires>();
    if (p.tripwires) p.tripwires->on_call_stop(t.tid, regs);
}

// Returns false if the thread has left its stop.
bool UsageWatch::arm_tripwires(Thread& t, const user_regs_struct& regs) {
    auto& p = *t.process;
    const auto tripwires = p.tripwires;  // The record may vanish during an injected call.
    const bool is_undisturbed = p.is_in_its_own_code() && !p.state.is_to_detach() && !t.to_stop;
    return !tripwires || !is_undisturbed || static_cast<int64_t>(regs.rax) < 0 ||
           tripwires->arm_if_due(t, regs, table_, injector_, [&] { return needs_only_own_time(p); });
}

// A wait that the interrupt has woken may have found its child before the thread stopped.
void UsageWatch::on_event_stop(Thread& t) {
    if (t.call.is_at_home() && t.process->remote_cpu.total()) limits_.look_soon();  // It may just have been attached.
    user_regs_struct regs{};
    if (arming_.empty() || !arming_.erase(t.tid) || !t.call.is_at_home() || !tracee::registers(t.tid, regs)) return;
    if (!reads_usage(regs.orig_rax) || static_cast<int64_t>(regs.rax) < 0) return;
    group_.hear();
    on_watched_call(t, regs);
}

}  // namespace omx
