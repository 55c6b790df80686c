#include "supervisor/cli/jobs/running_jobs.h"

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/words.h"
#include "supervisor/links/control/starting_jobs.h"

namespace omx {
namespace {

using JobsById = std::map<std::pair<uid_t, std::string>, RunningJob>;

// It gets the answer that a supervisor would give for an untraced command.
void add_starting(const StartingJob& starting, JobsById& jobs) {
    auto pid = starting.identity.pid;
    auto process = KnownProcess::of(pid);
    if (!process) return;
    JobListing listing{.user = starting.user};
    listing.job.tally.add({JobEvent::Kind::untraced, 0, *process});
    for (auto each : children_of(pid))
        if (auto child = KnownProcess::of(each)) listing.job.tally.add({JobEvent::Kind::detached, 0, *child});
    PsRow row{.placed = {.pid = pid, .place = "home"}, .state = kStarting};
    jobs[{starting.user, starting.identity.id}] = {starting.identity, starting.user, {listing}, {{pid, row}}};
}

}  // namespace

bool RunningJob::is_answering() const { return std::ranges::none_of(supervisors, &JobListing::silent); }

std::vector<RunningJob> running_jobs(JobRequest request) {
    raise_limit_of_files();  // All supervisors are asked at once.
    JobsById by_id;
    // In this order, a job that begins meanwhile is not missed.
    auto starting = starting_jobs();
    auto [rows, listings] = survey_jobs(Listing::once, request);
    for (const auto& job : starting)
        if (!rows.contains(job.identity.pid) && (geteuid() == 0 || job.user == geteuid())) add_starting(job, by_id);
    std::map<pid_t, RunningJob*> by_supervisor;
    for (auto& listing : listings) {
        if (listing.job.identity.id.empty() || (geteuid() != 0 && listing.user != geteuid())) continue;
        auto& job = by_id[{listing.user, listing.job.identity.id}];
        job.identity = listing.job.identity, job.uid = listing.user;
        by_supervisor[listing.supervisor] = &job;
        job.supervisors.push_back(std::move(listing));
    }
    for (auto& [pid, row] : rows)
        if (auto found = by_supervisor.find(row.supervisor); found != by_supervisor.end())
            found->second->processes.emplace(pid, std::move(row));
    std::vector<RunningJob> jobs;
    jobs.reserve(by_id.size());
    for (auto& [key, job] : by_id) jobs.push_back(std::move(job));
    std::ranges::stable_sort(jobs, {}, [](const RunningJob& job) { return job.identity.started_ms; });
    return jobs;
}

std::vector<const RunningJob*> jobs_named(const std::vector<RunningJob>& jobs, const std::string& word) {
    std::vector<const RunningJob*> found;
    auto find = [&](auto is_named) {
        if (!found.empty()) return;
        for (const auto& job : jobs)
            if (is_named(job)) found.push_back(&job);
    };
    find([&](auto& job) { return job.identity.id == lower_case(word); });
    find([&](auto& job) { return std::to_string(job.identity.pid.value) == word; });
    find([&](auto& job) { return !word.empty() && job.uid == geteuid() && job.identity.name == word; });
    return found;
}

std::string ids_of(const std::vector<const RunningJob*>& jobs) {
    std::string ids;
    for (const auto* job : jobs) ids += (ids.empty() ? "" : " ") + job->identity.id;
    return ids;
}

bool is_new_process(const std::string& word) {
    constexpr uint64_t kNewMs = 1000;
    const HomePid pid(parse_number<pid_t>(word).value_or(0));
    auto process = pid.value > 0 ? KnownProcess::of(pid) : std::nullopt;
    return process && process->age_ms() < kNewMs;
}

std::string no_such_job(const std::vector<RunningJob>& jobs, const std::string& word) {
    std::vector<std::string> names;
    for (const auto& job : jobs) {
        if (job.uid == geteuid() && !job.identity.name.empty()) names.push_back(job.identity.name);
        for (const auto& [pid, row] : job.processes)
            if (std::to_string(pid.value) == word)
                return fmt::format("process {} is only a part of job {}; name the job, or use `kill` for one process",
                                   word, job.identity.id);
    }
    auto meant = closest_word(word, names);
    return fmt::format("no job is called '{}'; {}", printable(word),
                       meant.empty() ? "`omxsup jobs --all` lists them" : fmt::format("did you mean '{}'?", meant));
}

}  // namespace omx
