#include "supervisor/lifecycle/tasks/losses.h"

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/lifecycle/detach/residents.h"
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
    const auto& policy = policy_.rules().policy;
    if (!policy.has_program_rules()) return WhenLost::exit;
    if (!p) return rules_for(policy, {}, geteuid()).when_lost;
    const auto& executed_as = p->steering.name;
    std::string name(executed_as.data(), strnlen(executed_as.data(), executed_as.size()));
    if (name.empty()) name = TaskStatus(p->pid).name();
    return rules_for(policy, {p->program, name}, geteuid()).when_lost;
}

// Tells the daemon, and returns the words for the user.
std::string Losses::announce(const MoveEvent& loss, bool ends_job) {
    report_.note({JobEvent::Kind::lost});
    std::ignore = tell_daemon({loss}, setup_.daemon.empty() ? daemon_socket_name() : setup_.daemon);
    bool may_be_awaited = loss.pid != setup_.command.value || !children_of(setup_.command).empty();
    bool needs_advice = may_be_awaited && !ends_job && !is_killing_job_;
    return fmt::format("{}; process {} ({}) is lost, and its output files may be incomplete{}{}", printable(loss.error),
                       loss.pid, loss.reason, advice_about(setup_.saves),
                       needs_advice ? R"(; the policy lost = "job" ends a job that would wait for it)" : "");
}

std::string Losses::report(const DeputyProcess& p, const std::string& why) {
    MoveEvent loss{.pid = p.pid.value,
                   .program = p.program,
                   .from = setup_.node_name,
                   .to = MoveEvent::kLost,
                   .reason = command_line_of(p),
                   .error = why};
    bool ends_job = rule_for(&p) == WhenLost::job;
    auto line = fmt::format("omxsup: {}\n", announce(loss, ends_job));
    if (!p.slots) return line;
    // A script often sends the errors of its commands to a file that nobody reads. And the caller of a job that is
    // killed does not wait for the deputy's line.
    bool is_same_file = is_stderr_of(p, setup_.messages.get());
    if (is_same_file && !ends_job) return line;
    std::ignore = write_output(setup_.messages.get(), line, "", -1);
    return is_same_file ? "" : line;
}

void Losses::report(const GuestNote& note) { report_.say(announce(note.as_loss(), note.ends_job)); }

void Losses::kill_job() {
    if (is_killing_job_) return;
    on_kill_job();
    group_.ask_all(KillJob{});
}

void Losses::on_kill_job() {
    if (std::exchange(is_killing_job_, true)) return;
    if (group_.is_leader() || !group_.leader())
        report_.say(
            fmt::format(R"({} killed, because it has lost a process and its policy has lost = "job")",
                        group_.is_leader() ? "the job is" : "the job's processes that still have a supervisor are"));
    // Guests follow in `tend`, so that those of a dead node are still named as lost.
    kill_processes(false);
}

void Losses::tend() {
    if (is_killing_job_ || report_.tally().is_killed()) kill_processes(true);
}

void Losses::kill_processes(bool also_guests) {
    for (const auto& resident : residents_.all()) kill(resident.pid.value, SIGKILL);
    for (const auto& [pid, p] : table_.processes())
        if (!p->state.is_exiting() && (also_guests || !p->state.is_remote())) kill(pid.value, SIGKILL);
}

}  // namespace omx
