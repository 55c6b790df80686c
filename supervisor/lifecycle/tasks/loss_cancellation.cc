#include "supervisor/lifecycle/tasks/loss_cancellation.h"

#include <algorithm>
#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/base/options/run_options.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kKillAfter{kDefaultKillAfterS};
// By then a command that cannot be made to exit, as on a silent node, is killed too.
constexpr auto kKillCommandsAfter = kKillAfter + std::chrono::seconds(5);

}  // namespace

LossCancellation::LossCancellation(const LossCancellationDeps& deps, const LossScope& scope)
    : LossCancellationDeps(deps), scope_(scope) {
    if (auto root = scope_.is_whole_job() ? job_command_ : KnownProcess::of(scope_.root);
        root && !std::ranges::contains(tally_.detached(), *root))
        processes_.add(*root);
    if (!scope_.is_whole_job()) {
        const auto command = shell_command_of(scope_);
        for (const auto child : command.children)
            if (const auto process = KnownProcess::of(child);
                process && !std::ranges::contains(tally_.detached(), *process))
                processes_.add(*process);
        if (command.feeds_shell) reading_shell_ = KnownProcess::of(scope_.shell);
    }
    list_targets();
    force_commands();
}

bool LossCancellation::has_other_processes_than(HomePid pid) const {
    return std::ranges::any_of(targets_, [pid](const Target& each) { return each.process.pid != pid; });
}

void LossCancellation::on_news(const ExitNews& news) {
    for (auto& target : targets_) {
        if (target.process.pid != news.pid) continue;
        target.is_forced = true;
        if (news.kind != ExitNews::Kind::is_exiting) continue;
        target.is_signalled = true;
        target.is_awaited = false;
    }
}

bool LossCancellation::advance() {
    const auto age = std::chrono::steady_clock::now() - began_;
    const bool is_overdue = age >= kKillAfter;
    const auto cleans_up = [](const Target& each) { return each.is_awaited && each.process.is_alive(); };
    // A handler may start programs to clean up, so newcomers are looked for only when the others have ended.
    const bool is_quiet = std::ranges::none_of(targets_, cleans_up);
    if (is_quiet || is_overdue) list_targets();
    if (!force_commands() && !is_overdue) return true;
    // As after ^C, the shell then drops the command for which it reads.
    if (const auto shell = std::exchange(reading_shell_, std::nullopt)) signal_process(*shell, SIGINT);
    const bool has_newcomers = terminate_newcomers();
    for (auto pid : std::exchange(lost_, {})) order(pid, ExitOrder::Kind::end_lost);
    if (!is_overdue) {
        if (is_quiet && !has_newcomers) order_commands(ExitOrder::Kind::release);
        return !targets_.empty();
    }
    const bool gives_up = age >= kKillCommandsAfter;
    order_commands(ExitOrder::Kind::exit_now);
    if (kill_rest(!gives_up) && !gives_up) return true;
    order_commands(ExitOrder::Kind::release);
    return std::ranges::any_of(targets_, &Target::is_command);
}

void LossCancellation::add_members() {
    for (const auto& process : tally_.detached()) processes_.spare(process);
    if (scope_.is_whole_job())
        for (const auto& process : tally_.untraced()) processes_.add_unless_spared(process);
    for (auto pid : all_processes()) {
        if (scope_.is_whole_job()) {
            const bool is_traced = table_.process(pid) || group_.supervisor_of(HomeTid(pid.value));
            if (auto process = is_traced ? KnownProcess::of(pid) : std::nullopt) processes_.add(*process);
        } else if (scope_.group.value && kinship_of(pid).group == scope_.group) {
            if (auto process = KnownProcess::of(pid)) processes_.add_unless_spared(*process);
        }
    }
}

void LossCancellation::list_targets() {
    add_members();
    std::map<HomePid, Target> known;
    for (const auto& target : std::exchange(targets_, {})) known.emplace(target.process.pid, target);
    for (const auto& process : processes_.alive()) {
        const auto old = known.find(process.pid);
        if (old != known.end() && old->second.process == process) {
            targets_.push_back(old->second);
            continue;
        }
        const bool is_command =
            scope_.is_whole_job() ? process == job_command_ : parent_of(process.pid) == scope_.shell;
        targets_.push_back({.process = process, .is_command = is_command});
    }
}

// Returns true if no command can exit with a status of its own any more.
bool LossCancellation::force_commands() {
    bool are_all_forced = true;
    for (auto& target : targets_) {
        if (!target.is_command || target.is_forced) continue;
        if (is_supervised(target.process.pid)) {
            order(target.process.pid, ExitOrder::Kind::force);
        } else {
            // A handler of SIGTERM could exit with status 0.
            signal_process(target.process, SIGKILL);
            target.is_forced = true;
        }
        are_all_forced &= target.is_forced;
    }
    return are_all_forced;
}

// Returns whether there were any.
bool LossCancellation::terminate_newcomers() {
    bool has_any = false;
    for (auto& target : targets_) {
        if (std::exchange(target.is_signalled, true)) continue;
        has_any = true;
        // One that ignores the signal may be waiting for the command's pipes to close.
        const bool ignores = TaskStatus(target.process.pid).mask("SigIgn") & bit(SIGTERM);
        target.is_awaited = signal_to_end(target.process, SIGTERM) == 0 && !ignores;
    }
    return has_any;
}

// Returns whether it has killed any.
bool LossCancellation::kill_rest(bool spares_commands) {
    bool has_any = false;
    for (const auto& target : targets_)
        if (!target.is_command || !spares_commands) has_any |= signal_to_end(target.process, SIGKILL) == 0;
    return has_any;
}

// Whether a supervisor that this one can reach traces the process.
bool LossCancellation::is_supervised(HomePid pid) const {
    return table_.process(pid) || (group_.is_leader() && group_.supervisor_of(HomeTid(pid.value)));
}

// The process may pass to another supervisor at any time, so all get the order.
void LossCancellation::order(HomePid pid, ExitOrder::Kind kind) {
    group_.send(group_.id(), ExitOrder{pid, kind});
    group_.send_to_all(ExitOrder{pid, kind});
}

void LossCancellation::order_commands(ExitOrder::Kind kind) {
    for (const auto& target : targets_)
        if (target.is_command) order(target.process.pid, kind);
}

}  // namespace omx
