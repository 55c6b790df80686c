#include <sys/ioctl.h>

#include <algorithm>
#include <set>
#include <thread>

#include "policy/files/accounts.h"
#include "policy/files/policy_files.h"
#include "protocol/base/clocks.h"
#include "protocol/base/stderr.h"
#include "supervisor/cli/jobs/job_views.h"
#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/job/history/job_account.h"
#include "supervisor/job/history/job_history.h"
#include "supervisor/job/summary/job_summary.h"
#include "supervisor/links/control/job_processes.h"

namespace omx {
namespace {

// A process that the earlier listing lacks is younger than the interval, so its average is its present use.
double cpus_in_use(const PsRow& row, const PsRows& earlier) {
    const auto& now = row.placed;
    auto before = earlier.find(now.pid);
    if (before == earlier.end() || before->second.placed.moves != now.moves || before->second.state == kNotAnswering)
        return static_cast<double>(now.cpu_ms) / static_cast<double>(std::max({now.since_ms, now.cpu_ms, uint64_t{1}}));
    auto used_ms = now.cpu_ms - std::min(now.cpu_ms, before->second.placed.cpu_ms);
    return static_cast<double>(used_ms) / 1000 / std::max(row.listed_at - before->second.listed_at, 0.01);
}

JobActivity activity_of(const RunningJob& job, const PsRows& earlier) {
    using State = checkpoint::ProtectionStatus::State;
    std::set<HomePid> waiting;
    for (const auto& each : job.supervisors) waiting.insert(each.job.waiting.begin(), each.job.waiting.end());
    JobActivity now;
    std::set<std::string> places;
    for (const auto& [pid, row] : job.processes) {
        const auto& place = row.placed.place;
        (waiting.contains(pid) ? now.waiting : now.running)++;
        if (row.state != kNotAnswering || row.silence) places.insert(printable(place));
        if (row.silence) {
            auto& longest_ms = now.silent_ms[printable(row.silence->node)];
            longest_ms = std::max(longest_ms, row.silence->silent_ms);
        }
        now.cpus += cpus_in_use(row, earlier);
        bool is_exposed = row.protection
                              ? row.protection->state == State::exposed || row.protection->state == State::off
                              : place != "home" && row.state != kNotAnswering;
        if (is_exposed) now.exposed++, now.exposed_cpu_ms += row.placed.cpu_ms;
    }
    now.places.assign(places.begin(), places.end());
    return now;
}

JobRecord record_so_far(const RunningJob& job) {
    auto leader = std::ranges::find_if(job.supervisors, [](auto& each) { return each.job.is_leader; });
    auto record = JobRecord::of(job.identity, leader == job.supervisors.end() ? JobTally() : leader->job.tally);
    JobSummary summary(0, false);
    for (const auto& supervisor : job.supervisors) {
        summary.add_totals(supervisor.job.totals);
        for (const auto& [pid, earlier_cpu_s, calls] : supervisor.job.guests) {
            auto row = job.processes.find(pid);
            if (row == job.processes.end() || row->second.state == kNotAnswering) continue;
            const auto& placed = row->second.placed;
            summary.add({.node = placed.place == "home" ? "" : printable(placed.place),
                         .cpu_s = std::max(0.0F, static_cast<float>(placed.cpu_ms) / 1000 - earlier_cpu_s),
                         .calls = calls,
                         .node_cpus = supervisor.job.node_cpus});
        }
    }
    for (const auto& [pid, row] : job.processes)
        record.peak_bytes = std::max(record.peak_bytes, row.placed.resident_bytes);
    add_summary(record, summary);
    return record;
}

// A job without processes has ended, although its supervisor may not have recorded that yet.
ShownJob shown_now(const RunningJob& job, const PsRows& earlier) {
    ShownJob shown{record_so_far(job), printable(Accounts::users().name_of(job.uid))};
    if (job.processes.empty()) return shown;
    shown.activity = activity_of(job, earlier);
    auto state = job.processes.begin()->second.state;
    bool is_common = std::ranges::all_of(job.processes, [&](auto& each) { return each.second.state == state; });
    bool is_silent = !job.is_answering() || !shown.activity->silent_ms.empty();
    shown.record.state = is_silent ? kNotAnswering : is_common ? state : kRunning;
    return shown;
}

// The use of CPUs needs two listings, and so do the peaks of guests.
std::vector<RunningJob> measure_jobs(PsRows& earlier) {
    constexpr std::chrono::milliseconds kInterval{300};
    auto jobs = running_jobs(JobRequest::describe);
    if (jobs.empty()) return jobs;
    for (auto& job : jobs) earlier.merge(job.processes);
    if (!earlier.empty() && std::ranges::all_of(jobs, &RunningJob::is_answering))
        std::this_thread::sleep_for(kInterval);
    jobs = running_jobs(JobRequest::describe);
    for (auto& job : jobs) mark_stopped(job.processes);
    return jobs;
}

// It reads after the supervisors were asked, since each writes its record before it stops answering.
std::vector<ShownJob> ended_jobs() {
    constexpr size_t kNamedProblems = 3;
    auto history = JobHistory::of_user();
    auto [records, problems] = history ? history->read() : JobHistory::Records{.problems = {history.error().what}};
    for (const auto& problem : std::span(problems).first(std::min(problems.size(), kNamedProblems)))
        print_to_stderr("omxsup: {}\n", problem);
    if (problems.size() > kNamedProblems)
        print_to_stderr("omxsup: {} more records are left out\n", problems.size() - kNamedProblems);
    auto user = printable(Accounts::users().name_of(geteuid()));
    std::vector<ShownJob> jobs;
    jobs.reserve(records.size());
    for (auto& record : records) jobs.push_back({std::move(record), user});
    return jobs;
}

void add_unless_recorded(std::vector<ShownJob>& all, ShownJob job) {
    auto is_same = [&](const ShownJob& other) {
        return other.record.identity.id == job.record.identity.id && other.user == job.user;
    };
    if (job.activity) std::erase_if(all, is_same);
    if (std::ranges::none_of(all, is_same)) all.push_back(std::move(job));
}

// A name or a pid may have been used before, so the latest counts.
Result<ShownJob> find_job(const std::vector<RunningJob>& running, const PsRows& earlier, const std::string& word) {
    auto named = jobs_named(running, word);
    auto live = std::ranges::find_if(named.rbegin(), named.rend(), [](auto* job) { return !job->processes.empty(); });
    if (live != named.rend()) return shown_now(**live, earlier);
    // Only the record has all about a job that has just ended.
    double deadline = monotonic_seconds() + 2;
    for (const auto* job : named)
        for (const auto& each : job->supervisors)
            if (auto leader = each.job.is_leader ? KnownProcess::of(HomePid(each.supervisor)) : std::nullopt)
                await_end(*leader, deadline);
    auto all = ended_jobs();
    for (const auto* job : named) add_unless_recorded(all, shown_now(*job, earlier));
    auto found =
        std::ranges::find_if(all.rbegin(), all.rend(), [&](auto& each) { return each.record.is_called(word); });
    if (found == all.rend()) return fail(no_such_job(running, word));
    return *found;
}

void print_tables(const std::vector<ShownJob>& jobs, bool with_ended, bool with_user) {
    winsize terminal{};
    ioctl(STDOUT_FILENO, TIOCGWINSZ, &terminal);
    bool has_running = std::ranges::any_of(jobs, [](auto& job) { return job.activity.has_value(); });
    if (with_ended) fmt::print("{}{}", table_of_ended(jobs, terminal.ws_col), has_running ? "\n" : "");
    if (has_running || !with_ended) fmt::print("{}", table_of_running(jobs, with_user, terminal.ws_col));
}

}  // namespace

Status run_command(const JobsOptions& options) {
    PsRows earlier;
    auto running = measure_jobs(earlier);
    if (!options.job.empty()) {
        const auto job = OMX_VALUE(find_job(running, earlier, options.job));
        fmt::print("{}", options.json ? json_of(job).lines() : job_in_full(job));
        return {};
    }
    bool keeps_history = options.all && keeps_job_history(load_policy().policy);
    if (options.all && !keeps_history)
        print_to_stderr("omxsup: jobs are not recorded, because the policy has job-history = false or a mistake\n");
    auto jobs = options.all ? ended_jobs() : std::vector<ShownJob>();
    for (const auto& job : running)
        if (!job.processes.empty() || (keeps_history && job.uid == geteuid()))
            add_unless_recorded(jobs, shown_now(job, earlier));
    if (options.json)
        fmt::print("{}", Json::array(jobs, [](auto& job) { return json_of(job); }).lines());
    else
        print_tables(jobs, options.all, std::ranges::any_of(running, [](auto& job) { return job.uid != geteuid(); }));
    return {};
}

}  // namespace omx
