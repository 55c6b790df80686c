#include "remote/daemon/limits/other_nodes.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/time_units.h"

namespace omx {
namespace {

// The session of `run --local-node` leads no session of the kernel's, and its guests are a local user's own work.
// The name proves nothing, but a process that assumes it only gives up its precedence over guests.
std::optional<HomePid> daemon_of_session(HomePid pid) {
    constexpr int kParent = 4;
    if (getsid(pid.value) != pid.value || read_proc_file(fmt::format("/proc/{}/comm", pid.value)) != "omxsup-session\n")
        return std::nullopt;
    HomePid parent(static_cast<pid_t>(TaskStat(pid)[kParent]));
    // A session dies with its daemon. Its parent is then init, whose other descendants are no guests.
    return TaskStatus(pid).has_ended() ? std::nullopt : std::optional(parent);
}

struct DaemonTree {
    std::vector<HomePid> helpers, guests;
};

DaemonTree tree_of(HomePid daemon) {
    DaemonTree tree{.helpers = {daemon}, .guests = {}};
    for (auto session : children_of(daemon)) {
        tree.helpers.push_back(session);
        for (auto worker : children_of(session)) {
            tree.helpers.push_back(worker);
            std::ranges::copy(children_of(worker), std::back_inserter(tree.guests));
        }
    }
    return tree;
}

struct Activity {
    float runnable = 0, runnable_here = 0;
    uint64_t ticks = 0;
};

Activity activity_of(const std::vector<HomePid>& pids, const CpuSet& here) {
    Activity found;
    for (auto pid : pids) {
        found.ticks += ticks_with_children(pid);
        for (auto tid : tasks_of(pid)) {
            auto stat = thread_stat_text(pid, tid);
            if (!is_runnable(stat)) continue;
            found.runnable++;
            if (here.contains(TaskStat(stat)[TaskStat::last_cpu])) found.runnable_here++;
        }
    }
    return found;
}

}  // namespace

uint64_t ticks_with_children(HomePid pid) {
    constexpr int kChildrensUser = 16, kChildrensSystem = 17;
    TaskStat stat(pid);
    return stat[TaskStat::user] + stat[TaskStat::system] + stat[kChildrensUser] + stat[kChildrensSystem];
}

OtherNodes::Sample OtherNodes::measure(double now) {
    if (now >= next_search_) search(now);
    auto ours = allowed_cpus(HomeTid(getpid()));
    Sample load;
    for (auto& [daemon, usage] : daemons_) {
        auto theirs = allowed_cpus(HomeTid(daemon.value));
        auto common = static_cast<float>((theirs & ours).size()), lent = static_cast<float>(theirs.size());
        if (common == 0) continue;
        auto tree = tree_of(daemon);
        auto guests = activity_of(tree.guests, ours), helpers = activity_of(tree.helpers, ours);
        // The kernel does not say on which CPUs a process has spent its time.
        float part_here = guests.runnable > 0 ? guests.runnable_here / guests.runnable : common / lent;
        float cpu = part_here * usage.update(guests.ticks + helpers.ticks, std::min(guests.runnable, lent), now);
        load.cpu += cpu;
        load.guests += guests.runnable_here;
        load.helpers += helpers.runnable_here;
        if (guests.runnable_here > 0 || (cpu > 0 && !tree.guests.empty())) load.busy_nodes++;
        load.processes.insert(tree.guests.begin(), tree.guests.end());
        load.processes.insert(tree.helpers.begin(), tree.helpers.end());
    }
    return load;
}

void OtherNodes::skip() {
    for (auto& [daemon, usage] : daemons_) usage = {};
}

// The sum falls if guests die with their worker, since nobody waits for them.
float OtherNodes::Usage::update(uint64_t ticks_now, float first_guess, double now) {
    constexpr double kMinIntervalS = 0.1;
    if (measured && now - *measured < kMinIntervalS) return cpu;
    double used_s = ticks_in_seconds(ticks_now - ticks);
    cpu = measured && ticks_now >= ticks ? static_cast<float>(used_s / (now - *measured)) : first_guess;
    measured = now;
    ticks = ticks_now;
    return cpu;
}

// A daemon has a spare session even while it has no job. A search gets a hundredth of one CPU at most.
void OtherNodes::search(double now) {
    constexpr double kLeastPauseS = 1, kRestPerSearch = 100;
    auto cpu_before = std::clock();
    std::map<HomePid, Usage> found;
    for (auto pid : all_processes())
        if (auto daemon = daemon_of_session(pid); daemon && daemon->value != getpid())
            found[*daemon] = daemons_[*daemon];
    daemons_ = std::move(found);
    double used_s = static_cast<double>(std::clock() - cpu_before) / CLOCKS_PER_SEC;
    next_search_ = now + std::max(kLeastPauseS, kRestPerSearch * used_s);
}

}  // namespace omx
