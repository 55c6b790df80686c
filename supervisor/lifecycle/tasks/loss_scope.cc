#include "supervisor/lifecycle/tasks/loss_scope.h"

#include <algorithm>
#include <csignal>
#include <map>
#include <ranges>
#include <set>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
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

// The pipes without a name that a process has, and whether it writes to each.
using Pipes = std::map<std::string, bool>;

void add_pipes(HomePid pid, Pipes& pipes) {
    const HomeTid thread(pid.value);
    for (const auto& [name, number] : descriptors_unless_locked(thread))
        if (name.starts_with("pipe:")) pipes[name] |= is_open_for_writing(thread, number);
}

void add_pipes_of_family(HomePid pid, Pipes& pipes) {
    add_pipes(pid, pipes);
    for (const auto child : children_of(pid)) add_pipes_of_family(child, pipes);
}

}  // namespace

// All commands may have inherited the shell's own pipes, so these connect only if they bring it the command's output.
ShellCommand shell_command_of(const LossScope& scope) {
    Pipes of_shell, of_command;
    add_pipes(scope.shell, of_shell);
    std::map<HomePid, Pipes> others;
    for (const auto child : children_of(scope.shell)) add_pipes_of_family(child, others[child]);
    std::set<HomePid> groups{scope.group};
    const auto feeds_shell = [&](const std::string& pipe) {
        return of_command.contains(pipe) && of_command.at(pipe) && of_shell.contains(pipe) && !of_shell.at(pipe);
    };
    const auto connects = [&](const std::string& pipe) {
        return feeds_shell(pipe) || (of_command.contains(pipe) && !of_shell.contains(pipe));
    };
    const auto is_part = [&](const auto& each) {
        const auto group = kinship_of(each.first).group;
        return each.first == scope.root || (group != scope.shell && groups.contains(group)) ||
               std::ranges::any_of(std::views::keys(each.second), connects);
    };
    ShellCommand command;
    for (auto part = std::ranges::find_if(others, is_part); part != others.end();
         part = std::ranges::find_if(others, is_part)) {
        for (const auto& [name, writes] : part->second) of_command[name] |= writes;
        groups.insert(kinship_of(part->first).group);
        command.children.push_back(part->first);
        others.erase(part);
    }
    command.feeds_shell = std::ranges::any_of(std::views::keys(of_shell), feeds_shell);
    return command;
}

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
