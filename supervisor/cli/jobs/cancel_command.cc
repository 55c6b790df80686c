
#include <algorithm>
#include <csignal>
#include <thread>

#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/stderr.h"
#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/job/history/job_history.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/control/job_processes.h"

namespace omx {
namespace {

// Ends some jobs. It owns what is known of their processes, and which of those have had a signal.
class Cancellation {
public:
    Cancellation(std::vector<RunningJob> jobs, uint64_t asked) : jobs_(std::move(jobs)) {
        for (const auto& job : jobs_) add_processes(job, asked);
    }

    void tell_supervisors(JobRequest request) {
        std::vector<pid_t> all;
        for (const auto& job : jobs_)
            for (const auto& each : job.supervisors)
                if (each.supervisor) all.push_back(each.supervisor);
        list_jobs(all, deadline_in(kListingPatience), request);
    }

    // Sends the signal once to each process, and waits for so long. Returns whether the jobs are over.
    bool end_by(int signal, double patience_s) {
        signalled_.clear();
        double deadline = monotonic_seconds() + patience_s;
        left_ = processes_.alive();
        for (bool is_first = true; is_first || monotonic_seconds() < deadline; is_first = false) {
            for (const auto& process : left_) send_once(process, signal);
            if (is_first && signal == SIGKILL) tell_supervisors(JobRequest::kill);
            // A handler may start programs to clean up, so newcomers are looked for only when the others have ended.
            for (const auto& process : left_)
                if (!refusing_.contains(process.pid)) await_with_notice(process, signal, deadline);
            bool is_listed = list_again();
            left_ = processes_.alive();
            if (left_.empty() && !is_listed) return true;
            auto refuses = [this](const KnownProcess& each) { return refusing_.contains(each.pid); };
            if (!left_.empty() && std::ranges::all_of(left_, refuses)) break;
        }
        return false;
    }

    [[nodiscard]] std::string what_is_left() const {
        if (left_.empty()) return "the job still starts processes; `omxsup ps` lists them";
        const auto& first = left_.front();
        return fmt::format("process {} ({}){} has not ended: {}", first.pid.value,
                           printable(TaskStatus(first.pid).name()),
                           left_.size() > 1 ? fmt::format(", one of {},", left_.size()) : "", why_left(first));
    }

private:
    // The listing has begun at `asked`. A process that has started since then may only have inherited a listed pid.
    void add_processes(const RunningJob& job, uint64_t asked) {
        for (const auto& supervisor : job.supervisors)
            for (const auto& process : supervisor.job.tally.detached()) processes_.spare(process);
        for (const auto& supervisor : job.supervisors)
            for (const auto& process : supervisor.job.tally.untraced())
                if (may_speak_for(supervisor.user, process.pid)) processes_.add_unless_spared(process);
        for (const auto& [pid, row] : job.processes) {
            auto process = KnownProcess::of(pid);
            if (process && (process->started < asked || TaskStatus(pid).pid("TracerPid").value == row.supervisor))
                processes_.add(*process);
        }
    }

    [[nodiscard]] std::string why_left(const KnownProcess& process) const {
        if (refusing_.contains(process.pid)) return "it belongs to another user now; end it as that user or as root";
        auto tracer = static_cast<pid_t>(TaskStatus(process.pid).number("TracerPid").value_or(0));
        return tracer ? why_silent(tracer) : "it waits in the kernel, and ends when that wait is over";
    }

    void send_once(const KnownProcess& process, int signal) {
        if (!signalled_.emplace(process.pid, process.started).second) return;
        if (signal_to_end(process, signal) == EPERM) refusing_.insert(process.pid);
    }

    void await_with_notice(const KnownProcess& process, int signal, double deadline) {
        constexpr double kQuietS = 1;
        await_end(process, std::min(deadline, monotonic_seconds() + kQuietS));
        double left_s = deadline - monotonic_seconds();
        if (signal == SIGTERM && left_s > kQuietS && process.is_alive() && !std::exchange(has_given_notice_, true))
            print_to_stderr("omxsup: waiting for process {} ({}) to end; SIGKILL follows in {:.0f} s\n",
                            process.pid.value, printable(TaskStatus(process.pid).name()), left_s);
        await_end(process, deadline);
    }

    // Returns whether a supervisor still names a process. That one may have forked and exited before it is looked at.
    bool list_again() {
        auto asked = ticks_since_boot();
        bool is_listed = false;
        for (auto& job : running_jobs(JobRequest::identify)) {
            auto same = std::ranges::find_if(
                jobs_, [&](auto& ours) { return ours.uid == job.uid && ours.identity.id == job.identity.id; });
            if (same == jobs_.end()) continue;
            *same = std::move(job);
            add_processes(*same, asked);
            for (const auto& supervisor : same->supervisors)
                for (const auto& placed : supervisor.processes) is_listed |= placed.pid.value != getpid();
        }
        return is_listed;
    }

    std::vector<RunningJob> jobs_;
    JobProcesses processes_;
    std::vector<KnownProcess> left_;
    std::set<std::pair<HomePid, uint64_t>> signalled_;
    std::set<HomePid> refusing_;
    bool has_given_notice_ = false;
};

std::string why_not_running(const std::vector<RunningJob>& running, const std::string& word) {
    auto history = JobHistory::of_user();
    auto ended = history ? history->read().jobs : std::vector<JobRecord>();
    auto job = std::ranges::find_if(ended.rbegin(), ended.rend(), [&](auto& each) { return each.is_called(word); });
    if (job == ended.rend()) return no_such_job(running, word);
    if (job->state == JobRecord::kDetached)
        return fmt::format("job {} has no supervisor any more; if process {} on {} still runs, end it with `kill`",
                           printable(word), job->identity.pid.value, job->home);
    return fmt::format("job {} has ended already; `omxsup jobs {}` tells how", printable(word), job->identity.id);
}

// A slip in one word cancels nothing.
Result<std::vector<RunningJob>> choose_jobs(const std::vector<RunningJob>& running,
                                            const std::vector<std::string>& words) {
    std::vector<RunningJob> chosen;
    std::set<const RunningJob*> seen;
    for (const auto& word : words) {
        auto named = jobs_named(running, word);
        std::erase_if(named, [](const RunningJob* job) { return job->processes.empty(); });
        if (named.empty()) return fail(why_not_running(running, word));
        if (named.size() > 1)
            return fail(fmt::format("{} jobs are called '{}'; give the ids of those to cancel: {}", named.size(),
                                    printable(word), ids_of(named)));
        if (seen.insert(named.front()).second) chosen.push_back(*named.front());
    }
    return chosen;
}

}  // namespace

Status run_command(const CancelOptions& options) {
    constexpr double kKillPatienceS = 10;
    uint64_t asked = 0;
    Result<std::vector<RunningJob>> jobs;
    for (bool may_ask_again = true; may_ask_again;) {
        may_ask_again = std::ranges::any_of(options.jobs, is_new_process);
        asked = ticks_since_boot();
        jobs = choose_jobs(running_jobs(JobRequest::identify), options.jobs);
        if (jobs) break;
        if (may_ask_again) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    if (!jobs) return std::unexpected(jobs.error());
    // A job may cancel itself, and its terminal or pipe may end with it.
    for (int signal : {SIGHUP, SIGPIPE}) std::signal(signal, SIG_IGN);
    Cancellation cancellation(*jobs, asked);
    cancellation.tell_supervisors(JobRequest::cancel);
    bool is_over = options.kill_after_s && cancellation.end_by(SIGTERM, options.kill_after_s);
    if (!is_over && !cancellation.end_by(SIGKILL, kKillPatienceS)) return fail(cancellation.what_is_left());
    for (const auto& job : *jobs)
        fmt::print("job {}{} is cancelled\n", job.identity.id,
                   job.identity.name.empty() ? "" : fmt::format(" ({})", job.identity.name));
    return {};
}

}  // namespace omx
