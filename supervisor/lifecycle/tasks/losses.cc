#include "supervisor/lifecycle/tasks/losses.h"

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

bool is_stderr_of(const DeputyProcess& p, int fd) {
    const auto file = cached_id_of(fd);
    if (!file) return false;
    const auto ours = packed_file(fd).value_or(*file);
    // A main thread that has exited has no descriptors.
    return std::ranges::any_of(p.threads,
                               [&](const auto& each) { return cached_id_of(each.first, STDERR_FILENO) == ours; });
}

std::string advice_about(const SaveSchedule& saves) {
    auto file = printable(saves.file);
    if (saves.has_file) return fmt::format("; `omxsup restore {}` continues the job from its last save", file);
    return file.empty() ? "" : fmt::format("; the job has not been saved to {} yet", file);
}

}  // namespace

WhenLost Losses::rule_for(const DeputyProcess* p) {
    if (setup_.when_lost) return *setup_.when_lost;
    const auto& policy = policy_.rules().policy;
    if (!policy.has_program_rules()) return WhenLost::cancel;
    if (!p) return rules_for(policy, {}, geteuid()).when_lost;
    const auto& executed_as = p->steering.name;
    std::string name(executed_as.data(), strnlen(executed_as.data(), executed_as.size()));
    if (name.empty()) name = TaskStatus(p->pid).name();
    return rules_for(policy, {p->program, name}, geteuid()).when_lost;
}

// Tells the daemon, and returns the words for the user.
std::string Losses::announce(const MoveEvent& loss, bool ends_job) {
    report_.note_loss({HomePid(loss.pid), printable(loss.from), loss.reason});
    std::ignore = tell_daemon({loss}, setup_.daemon.empty() ? daemon_socket_name() : setup_.daemon);
    bool may_be_awaited = loss.pid != setup_.command.value || !children_of(setup_.command).empty();
    bool needs_advice = may_be_awaited && !ends_job && !is_killing_job_;
    return fmt::format("{}; process {} ({}) is lost, and its output files may be incomplete{}{}", printable(loss.error),
                       loss.pid, loss.reason, advice_about(setup_.saves),
                       needs_advice ? "; --lost=cancel ends a job that would wait for it" : "");
}

std::string Losses::report(const DeputyProcess& p, const std::string& why) {
    MoveEvent loss{.pid = p.pid.value,
                   .program = p.program,
                   .from = setup_.node_name,
                   .to = MoveEvent::kLost,
                   .reason = command_line_of(p),
                   .error = why};
    const auto rule = rule_for(&p);
    const bool ends_job = rule == WhenLost::job || rule == WhenLost::cancel;
    auto line = fmt::format("omxsup: {}\n", announce(loss, ends_job));
    if (!p.slots) return line;
    // A script often sends the errors of its commands to a file that nobody reads. And the caller of a job that is
    // killed does not wait for the deputy's line.
    bool is_same_file = is_stderr_of(p, setup_.messages.get());
    if (is_same_file && !ends_job) return line;
    std::ignore = write_output(setup_.messages.get(), line, "", -1);
    return is_same_file ? "" : line;
}

void Losses::report(const GuestNote& note, bool ends_job) { report_.say(announce(note.as_loss(), ends_job)); }

void Losses::hold(const DeputyProcess& p, std::string line) {
    held_[p.pid] = std::move(line);
    request_cancellation(kinship_of(p.pid));
}

// An exec that was under way can still give the process a new life.
bool Losses::holds(const DeputyProcess& p) const { return p.state.is_exiting() && held_.contains(p.pid); }

std::optional<std::string> Losses::release(const DeputyProcess& p) {
    return holds(p) ? std::exchange(held_.at(p.pid), std::nullopt) : std::nullopt;
}

SupervisorId Losses::canceller() const { return group_.leader() ? kLeader : group_.id(); }

void Losses::request_cancellation(const Kinship& lost) { group_.send(canceller(), CancelForLoss{lost}); }

void Losses::tell_canceller(const ExitNews& news) { group_.send(canceller(), news); }

void Losses::on_leader_end() {
    for (const auto& [pid, line] : held_) request_cancellation(kinship_of(pid));
}

void Losses::cancel_for(const Kinship& lost) {
    auto is_in_job = [this](HomePid pid) {
        return pid == setup_.command || table_.process(pid) || group_.supervisor_of(HomeTid(pid.value));
    };
    const auto scope = scope_of_loss(lost, setup_.command, is_in_job);
    auto same = std::ranges::find_if(cancellations_, [&](const auto& each) { return each.scope().is_same_as(scope); });
    if (same == cancellations_.end()) {
        const LossCancellationDeps deps{group_, table_, report_.tally(), command_};
        same = cancellations_.emplace(same, deps, scope);
        if (report_.tally().lost() && same->has_other_processes_than(lost.pid))
            report_.say(fmt::format("{} is cancelled because of the loss; `omxsup run --lost=exit` would let it go on",
                                    scope.is_whole_job() ? "the job" : "this command of the shell"));
    }
    same->add_lost(lost.pid);
    if (next_advance_.ring_in({})) return;
    // This supervisor has no descriptor left, so it cannot follow any process.
    cancellations_.clear();
    if (lost.pid.value) kill(lost.pid.value, SIGKILL);
    on_kill_job();
    group_.send_to_all(KillJob{});
}

void Losses::on_news(const ExitNews& news) {
    for (auto& cancellation : cancellations_) cancellation.on_news(news);
    next_advance_.ring_in({});
}

// Most of their processes belong to other supervisors or to none, so their ends are polled.
void Losses::advance_cancellations() {
    constexpr std::chrono::milliseconds kPollEvery{50};
    if (is_cancelling()) next_advance_.ring_in(kPollEvery);
    cancellations_.remove_if([](LossCancellation& each) { return !each.advance(); });
}

// A supervisor's channel closes before its deputies die.
void Losses::before_child_signal(const DeputyProcess& parent) {
    for (bool has_news = group_.is_leader() && parent.pid == setup_.command; has_news;) has_news = group_.hear();
}

void Losses::kill_job() {
    if (is_killing_job_) return;
    on_kill_job();
    group_.ask_all(KillJob{});
}

void Losses::on_kill_job() {
    if (std::exchange(is_killing_job_, true)) return;
    if (group_.is_leader() || !group_.leader())
        report_.say(
            fmt::format("{} killed, because it has lost a process",
                        group_.is_leader() ? "the job is" : "the job's processes that still have a supervisor are"));
    // Guests follow in `tend`, so that those of a dead node are still named as lost.
    kill_processes(false);
}

void Losses::tend() {
    if (is_killing_job_ || report_.tally().is_killed()) kill_processes(true);
}

void Losses::kill_processes(bool also_guests) {
    for (const auto& [pid, p] : table_.processes())
        if (!p->state.is_exiting() && (also_guests || !p->state.is_remote())) kill(pid.value, SIGKILL);
}

}  // namespace omx
