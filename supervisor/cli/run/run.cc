// `omxsup run`: starts a supervisor, lets it take hold of this very process, and becomes the command.
//
// A supervisor must not be the command's parent: it would have to stop at ^Z with the shell's job, and to imitate
// status, $! and getppid. So the command runs in the process that the shell started, and the supervisor, forked twice
// into a session of its own, is nobody's parent; it only traces.
#include "supervisor/cli/run/run.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <random>

#include "loader/os/scheduling.h"
#include "loader/os/task_status.h"
#include "policy/files/policy_files.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "protocol/base/stderr.h"
#include "protocol/security/key_store.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/cli/run/command.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/counters/stats_file.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/starting_jobs.h"
#include "supervisor/job/history/job_history.h"
#include "supervisor/base/slow_io/report_file.h"
#include "supervisor/job/loop/supervise.h"
#include "supervisor/programs/policy/confinement.h"
#include "supervisor/programs/policy/ineffective_settings.h"
#include "supervisor/saving/dump/process_census.h"
#include "supervisor/job/history/save_owner.h"
#include "supervisor/saving/file/save_claim.h"
#include "supervisor/saving/file/save_writer.h"
#include "supervisor/links/ssh/tunnel.h"
#include "supervisor/programs/wide/wide_programs.h"

namespace omx {

namespace {

int start_job(const RunOptions&);
int run_supervised(const RunOptions&);

int complain(std::string_view what, int status) {
    print_to_stderr("omxsup: {}\n", printable(what));
    return status;
}

// The slip that may have made the wrong word the command.
std::string hint_for(const RunOptions& o) {
    const auto& name = o.command.at(0);
    bool has_arguments = o.command.size() > 1;
    if (has_arguments && name.contains('=')) return fmt::format("; to set a variable, write `env {} ...`", name);
    if (has_arguments && (o.stats == "" || o.trace == ""))
        return fmt::format("; to write to that file, use --{}={}", o.stats == "" ? "stats" : "trace", name);
    if (!has_arguments && name.contains(' ')) return "; leave out the quotes, or run a shell's command line by `sh -c`";
    return "";
}

int run_at_home(const RunOptions& o) {
    auto stats = open_output(o.stats);
    if (!stats) return complain(stats.error().what, kExitOurFailure);
    if (*stats) {
        // A job that may not leave isn't traced, so there is nothing to count: the file says where it ran and why.
        JobStats s;
        s.node = "home";
        s.where_defaulted = o.where_defaulted;
        s.processes.push_back({getpid(), o.command.at(0), "home", std::string(why_without_node(o.where_defaulted)), 0, 0, 0, 0});
        if (auto written = StatsFile(stats->get(), STDERR_FILENO).write_final(s.json({})); !written)
            complain(written.error().what, 0);
    }
    Command(o.command, hint_for(o)).become();
}

// A job that saves itself or is restored keeps a nested command. The tracer of a restored job has no pid in there.
bool is_kept_by_outer_job() {
    return supervisor_of(HomePid(getpid())) || TaskStatus(HomePid(1)).name() == kRestoredInitName;
}

bool is_traced() { return is_kept_by_outer_job() || TaskStatus(HomePid(getpid())).number("TracerPid") != 0; }

int refuse_unconfined(std::string_view why) {
    return complain(fmt::format("the command is not started, because the policy's deny-paths and deny-calls can't be enforced: {}", why),
                    kExitOurFailure);
}

int run_without_node(const RunOptions& o) {
    if (!o.saves.file.empty())
        return is_traced() ? complain("--save-to cannot save a command that is traced already", kExitOurFailure) : run_supervised(o);
    if (!confines_programs(o.rules.policy)) {
        if (o.logs_stays && is_traced()) complain("there will be no summary or timeline: the command is traced already", 0);
        if (!o.name.empty() && is_traced()) complain("`omxsup jobs` will not know this job: the command is traced already", 0);
        return (o.logs_stays || !o.name.empty()) && !is_traced() ? run_supervised(o) : run_at_home(o);
    }
    return is_traced() ? refuse_unconfined("it is traced already; start it without the tracer") : run_supervised(o);
}

// Empty if the job can be balanced. A process has one tracer, so under strace or gdb the command stays as it is.
std::string_view why_not_balanced() {
    if (connect_to_daemon(daemon_socket_name())) return is_traced() ? "it is traced already" : "";
    if (system_service_in_use()) return "the system service is stopped; root starts it with `omxsup cluster start --system`";
    if (KeyStore::of_user().is_member()) return "this machine's node is stopped; start it with `omxsup cluster start`";
    return "this machine has no node in a cluster; make one with `omxsup cluster init`, or name a node with --on";
}

int run_without_place(RunOptions o) {
    auto obstacle = why_not_balanced();
    if (obstacle.empty()) {
        o.balancing.daemon = daemon_socket_name();
        return start_job(o);
    }
    // Only a person is told: a script's output stays that of its command.
    if (isatty(STDERR_FILENO)) print_to_stderr("omxsup: the command runs at home: {}\n", obstacle);
    return run_without_node(o);
}

bool names_ssh_place(const RunOptions& o) {
    return o.where == RunOptions::Where::on && (is_ssh_place(o.node) || std::ranges::any_of(o.more_nodes, is_ssh_place));
}

// False if none is left.
bool use_tunnels(RunOptions& o) {
    o.more_nodes.push_back(o.node);
    auto addresses = open_tunnels(std::exchange(o.more_nodes, {}), o.patience_s);
    for (auto& address : addresses) {
        bool was_last_hope = &address == &addresses.back() && o.more_nodes.empty();
        if (address) o.more_nodes.push_back(*address);
        else complain(address.error().what + (was_last_hope ? "" : kWithoutThatNode), 0);
    }
    if (o.more_nodes.empty()) return false;
    o.node = o.more_nodes.back();
    o.more_nodes.pop_back();
    return true;
}

int start_job(const RunOptions& o) {
    if (is_kept_by_outer_job()) return run_without_node(o);
    if (names_ssh_place(o)) {
        auto tunnelled = o;
        return use_tunnels(tunnelled) ? start_job(tunnelled) : kExitOurFailure;
    }
    if (o.where != RunOptions::Where::home || !o.balancing.daemon.empty()) return run_supervised(o);
    return o.where_defaulted ? run_without_place(o) : run_without_node(o);
}

int run_supervised(const RunOptions& o) {
    bool at_home = o.where == RunOptions::Where::home;
    Command command(o.command, hint_for(o));
    auto hold = [root = HomePid(getpid())](Features) -> Result<std::vector<HeldProcess>> {
        OMX_TRY(tracee::seize(root));
        std::vector<HeldProcess> held;
        held.push_back({root, {HomeTid(root.value)}});
        return held;
    };
    auto held = o.more_nodes.empty() ? start_supervisor(o, hold, SupervisorMemory::ours) : start_supervisors(o, hold);
    if (!held && at_home && confines_programs(o.rules.policy)) return refuse_unconfined(held.error().what);
    if (!held && (!o.saves.file.empty() || !open_output(o.timeline))) return complain(held.error().what, kExitOurFailure);
    if (!held && at_home) return complain(held.error().what + ": the command runs here, unbalanced", 0), run_at_home(o);
    if (!held) return complain(held.error().what, kExitOurFailure);
    command.become();
}

// A supervisor raises the number. Without one it must be there all the same, or `make -j$OMXSUP_CPUS` has no limit.
void pass_on_wide(Steering& steering) {
    const char* inherited = getenv(kCpusVariable);
    steering.is_wide |= inherited && *inherited;
    if (!steering.is_wide) return;
    auto own = scheduling_of(HomeTid());
    setenv(kCpusVariable, std::to_string(own ? own->cpus.size() : 1).c_str(), 1);
}

Status check_outputs(const RunOptions& o) {
    OMX_TRY(check_output("--stats", o.stats));
    OMX_TRY(check_output("--trace", o.trace));
    OMX_TRY(check_output("--timeline", o.timeline));
    if (o.timeline && names_other_picture_format(*o.timeline))
        complain(fmt::format("--timeline writes only SVG, so {} will hold SVG; give it the ending .svg", printable(*o.timeline)), 0);
    return {};
}

// Returns the claim to the file. The supervisor has another working directory.
Result<UniqueFd> prepare_saves(RunOptions& o, const SavedJob* restored = nullptr) {
    auto& file = o.saves.file;
    if (file.empty()) return {};
    if (confines_programs(o.rules.policy)) return fail("--save-to: a job that deny-paths or deny-calls confine cannot be saved");
    auto refuse = [&](const Error& error) { return fail(fmt::format("--save-to {}: {}", printable(file), error.what)); };
    if (auto usable = check_save_target(file); !usable) return refuse(usable.error());
    auto claim = claim_save_file(file);
    if (!claim) return refuse(claim.error());
    if (auto free = o.saves.has_file ? Status() : check_save_is_free(file, restored); !free) return refuse(free.error());
    file = real_path_of(file);
    if (!file.starts_with('/')) return fail("--save-to: the working directory is gone");
    o.save_claim = claim->get();
    return claim;
}

// Otherwise `omxsup jobs NAME` would tell of an earlier job.
int record_failure(const RunOptions& o, const JobIdentity& identity, int status) {
    JobTally tally;
    tally.add({JobEvent::Kind::command_ended, static_cast<uint64_t>(W_EXITCODE(status, 0))});
    if (auto history = JobHistory::of_user(); history && !o.is_trial && keeps_job_history(o.rules.policy))
        std::ignore = history->add(JobRecord::of(identity, tally));
    return status;
}

}  // namespace

// The first starts one for each other node. Its own is chosen by chance, so that jobs do not all begin on the same.
Result<HomePid> start_supervisors(RunOptions o, const TakeHold& hold) {
    o.more_nodes.push_back(o.node);
    std::ranges::shuffle(o.more_nodes, std::random_device());
    for (;;) {
        o.node = o.more_nodes.back();
        o.more_nodes.pop_back();
        auto held = start_supervisor(o, hold, SupervisorMemory::copy);
        if (held || o.more_nodes.empty()) return held;
        complain(held.error().what + kWithoutThatNode, 0);
    }
}

Result<UniqueFd> prepare_to_resume(RunOptions& o, const SavedJob& job) {
    auto loaded = load_policy();
    if (loaded.has_unread_denials || confines_programs(loaded.policy))
        return fail("the policy's deny-paths and deny-calls cannot be enforced on a restored job");
    if (!loaded.mistake.empty()) complain(loaded.mistake, 0);
    o.rules.policy = std::move(loaded.policy);
    o.allows_richer_cpus |= o.rules.policy.allows_richer_cpus();
    auto claim = OMX_VALUE(prepare_saves(o, &job));
    if (o.where_defaulted && connect_to_daemon(daemon_socket_name())) o.balancing.daemon = daemon_socket_name();
    if (names_ssh_place(o) && !use_tunnels(o)) return fail("no node can be reached");
    return claim;
}

int run_command(const RunOptions& given) {
    auto identity = JobIdentity::create(given.name, as_command_line(given.command), HomePid(getpid()));
    auto sign = announce_start(identity);
    if (auto harmless = check_outputs(given); !harmless) return complain(harmless.error().what, kExitOurFailure);
    auto loaded = load_policy();
    if (loaded.has_unread_denials) return refuse_unconfined(loaded.mistake);
    bool may_leave = given.where != RunOptions::Where::home || given.where_defaulted;
    if (may_leave && !loaded.mistake.empty()) complain(loaded.mistake, 0);
    if (may_leave && !loaded.policy.mistake.empty()) complain("the job stays at home until its policy is corrected", 0);
    if (may_leave) warn_of_ineffective_settings(loaded.policy);
    auto o = given;
    pass_on_wide(o.rules.steering);
    o.rules.policy = std::move(loaded.policy);
    o.allows_richer_cpus |= o.rules.policy.allows_richer_cpus();
    o.identity = identity;
    auto claim = prepare_saves(o);
    if (!claim) return complain(claim.error().what, kExitOurFailure);
    return record_failure(o, identity, start_job(o));
}

}  // namespace omx
