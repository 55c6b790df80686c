#include "supervisor/lifecycle/tasks/loss_scope.h"

#include <csignal>

#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/masks.h"

namespace omx {
namespace {

constexpr int kStatParent = 4, kStatGroup = 5, kStatTerminal = 7;

TaskStat stat_unless_locked(HomePid pid) { return TaskStat(read_unless_locked(HomeTid(pid.value), "stat")); }

// A child in another process group proves nothing, because `timeout` and ninja make such groups too. But every shell
// with job control leads a group on a terminal, and ignores these two signals.
bool is_shell_with_job_control(HomePid pid) {
    const auto stat = stat_unless_locked(pid);
    const auto stops = bit(SIGTSTP) | bit(SIGTTOU);
    return std::cmp_equal(stat[kStatGroup], pid.value) && stat[kStatTerminal] &&
           (TaskStatus(pid).mask("SigIgn") & stops) == stops;
}

LossScope command_of(HomePid shell, const Kinship& root) {
    return {shell, root.pid, root.group == shell ? HomePid() : root.group};
}

}  // namespace

Kinship kinship_of(HomePid pid) {
    const auto stat = stat_unless_locked(pid);
    return {pid, HomePid(static_cast<pid_t>(stat[kStatParent])), HomePid(static_cast<pid_t>(stat[kStatGroup]))};
}

LossScope scope_of_loss(const Kinship& lost, HomePid job_command, const std::function<bool(HomePid)>& is_in_job) {
    auto topmost = lost;
    for (auto child = lost; child.parent.value; child = kinship_of(child.parent)) {
        if (child.pid == job_command) return {};
        if (is_in_job(child.pid)) topmost = child;
        if (is_in_job(child.parent) && is_shell_with_job_control(child.parent)) return command_of(child.parent, child);
    }
    // It is an orphan.
    const bool spares_shell = lost.pid != job_command && is_shell_with_job_control(job_command);
    return spares_shell ? command_of(job_command, topmost) : LossScope();
}

}  // namespace omx
