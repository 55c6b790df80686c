#include "supervisor/cli/status/process_rows.h"

#include <thread>

#include "loader/os/task_status.h"
#include "policy/files/accounts.h"
#include "protocol/base/json.h"
#include "protocol/base/text.h"
#include "supervisor/cli/status/protection_text.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/process/records/new_program.h"

namespace omx {
namespace {

PsRow row_for(const PlacedFrame& placed, const JobListing& job) {
    PsRow row{.placed = placed,
              .protection = job.protection_of(placed.pid),
              .supervisor = job.supervisor,
              .listed_at = job.answered_at,
              .silence = job.silence_of(placed.pid)};
    if (!row.silence) return row;
    row.state = kNotAnswering;
    row.placed.why = fmt::format("{}: its {}", kNotAnswering, describe(*row.silence));
    return row;
}

// The kernel still knows which processes a silent supervisor traces.
void add_unanswered(const std::vector<JobListing>& jobs, PsRows& rows) {
    std::map<pid_t, uid_t> silent;
    for (const auto& job : jobs) {
        auto users = job.silent ? users_of(HomePid(job.supervisor)) : std::nullopt;
        if (users && (geteuid() == 0 || users->effective == geteuid())) silent[job.supervisor] = users->effective;
    }
    if (silent.empty()) return;
    auto add = [&](HomePid pid, pid_t supervisor) {
        if (!silent.contains(supervisor) || !may_speak_for(silent[supervisor], pid)) return;
        PlacedFrame placed{.pid = pid, .program = printable(program_of(pid)), .place = "?"};
        placed.why = fmt::format("{}: {}", kNotAnswering, why_silent(supervisor));
        PsRow row{.placed = std::move(placed), .state = kNotAnswering, .supervisor = supervisor};
        // The supervisor tells this before it asks the node.
        row.protection = std::ranges::find(jobs, supervisor, &JobListing::supervisor)->protection_of(pid);
        rows.try_emplace(pid, std::move(row));
    };
    for (auto pid : all_processes()) add(pid, supervisor_of(pid).value_or(0));
}

std::vector<HomePid> supervised_processes() {
    auto found = processes_in_handover();
    std::map<HomePid, pid_t> tracers;
    for (auto pid : all_processes())
        if (auto tracer = TaskStatus(pid).number("TracerPid").value_or(0)) tracers[pid] = static_cast<pid_t>(tracer);
    // A supervisor may start and end during the search.
    auto supervisors = find_supervisors();
    for (auto [pid, tracer] : tracers)
        if (std::ranges::count(supervisors, tracer) || TaskStatus(HomePid(tracer)).has_ended()) found.push_back(pid);
    std::ranges::copy(processes_in_handover(), std::back_inserter(found));
    return found;
}

// A process that changes its supervisor during a listing may be in neither's answer. These supervisors may have one.
std::vector<pid_t> successors(const PsRows& rows, const std::vector<JobListing>& jobs, std::vector<HomePid> expected,
                              Deadline deadline) {
    std::ranges::copy(processes_in_handover(), std::back_inserter(expected));
    std::erase_if(expected, [&](HomePid pid) { return rows.contains(pid) || TaskStatus(pid).has_ended(); });
    for (auto pid : expected) await_handover(pid, deadline);
    auto found = find_supervisors();
    std::erase_if(found, [&](pid_t supervisor) {
        return std::ranges::any_of(jobs, [&](const JobListing& job) {
            return job.supervisor == supervisor && (job.silent || expected.empty());
        });
    });
    return found;
}

// For a job whose leader is stopped. Its oldest process stands for its command.
JobIdentity guess_identity(pid_t leader, const std::set<pid_t>& supervisors, const PsRows& rows) {
    std::optional<KnownProcess> oldest;
    for (const auto& [pid, row] : rows)
        if (auto each = supervisors.contains(row.supervisor) ? KnownProcess::of(pid) : std::nullopt)
            if (!oldest || each->started < oldest->started) oldest = each;
    if (!oldest) return {};
    auto identity = JobIdentity::around(*oldest);
    identity.id = fmt::format("sup-{}", leader);
    return identity;
}

// A job's further supervisors are children of its leader, so one that tells its identity tells it for all.
void name_jobs(std::vector<JobListing>& listings, PsRows& rows) {
    std::map<pid_t, JobListing*> by_pid;
    for (auto& listing : listings) by_pid[listing.supervisor] = &listing;
    std::map<pid_t, std::set<pid_t>> groups;
    if (std::ranges::any_of(listings, [](auto& each) { return each.job.identity.id.empty(); }))
        for (auto& [pid, listing] : by_pid) {
            auto parent = static_cast<pid_t>(TaskStatus(HomePid(pid)).number("PPid").value_or(0));
            groups[by_pid.contains(parent) ? parent : pid].insert(pid);
            if (auto users = listing->silent ? users_of(HomePid(pid)) : std::nullopt) listing->user = users->effective;
        }
    for (const auto& [leader, group] : groups) {
        auto is_untold = [&](pid_t pid) { return by_pid.at(pid)->job.identity.id.empty(); };
        auto told = std::ranges::find_if_not(group, is_untold);
        auto identity = told == group.end() ? guess_identity(leader, group, rows) : by_pid.at(*told)->job.identity;
        for (auto pid : group)
            if (is_untold(pid)) by_pid.at(pid)->job.identity = identity;
    }
    for (auto& [pid, row] : rows) {
        const auto& identity = by_pid.at(row.supervisor)->job.identity;
        row.job = identity.id, row.job_name = identity.name;
    }
}

}  // namespace

// A traced process also stops briefly for each ptrace event, so only a stop that lasts counts.
void mark_stopped(PsRows& rows) {
    constexpr int kLooks = 3;
    constexpr std::chrono::milliseconds kPause{5};
    std::vector<HomePid> stopped;
    for (const auto& [pid, row] : rows)
        if (row.state == kRunning) stopped.push_back(pid);
    for (int look = 0; look < kLooks && !stopped.empty(); look++) {
        if (look > 0) std::this_thread::sleep_for(kPause);
        std::erase_if(stopped, [](HomePid pid) { return std::tolower(TaskStatus(pid).state()) != 't'; });
    }
    for (auto pid : stopped) rows[pid].state = kStopped;
}

Survey survey_jobs(Listing listing, JobRequest request) {
    constexpr int kRounds = 4;  // New jobs may start without end.
    auto deadline = deadline_in(kListingPatience);
    std::vector<JobListing> jobs;
    PsRows rows;
    auto to_ask = find_supervisors();
    // A whole handover may fall within one search, so a listing that is not repeated begins with two.
    auto expected = listing == Listing::once && !to_ask.empty() ? supervised_processes() : std::vector<HomePid>();
    for (int round = 0; round < kRounds && !to_ask.empty() && !has_passed(deadline); round++) {
        // A process may leave even a single supervisor for a new one, and be back before that one is asked.
        if (listing == Listing::once || round > 0 || to_ask.size() > 1)
            std::ranges::copy(supervised_processes(), std::back_inserter(expected));
        for (auto& job : list_jobs(to_ask, deadline, request)) {
            for (const auto& placed : job.processes) rows.try_emplace(placed.pid, row_for(placed, job));
            jobs.push_back(std::move(job));
        }
        to_ask = successors(rows, jobs, expected, deadline);
    }
    add_unanswered(jobs, rows);
    auto accounts = Accounts::users();
    for (auto each = rows.begin(); each != rows.end();) {
        auto users = users_of(each->first);
        if (!users) {  // It has exited meanwhile.
            each = rows.erase(each);
            continue;
        }
        each->second.uid = users->real;
        each->second.user = printable(accounts.name_of(users->real));
        ++each;
    }
    // A supervisor may have been asked twice.
    std::set<pid_t> seen;
    std::erase_if(jobs, [&](const JobListing& job) { return !seen.insert(job.supervisor).second; });
    name_jobs(jobs, rows);
    return {std::move(rows), std::move(jobs)};
}

void add_command_lines(PsRows& rows) {
    for (auto& [pid, row] : rows) row.command = command_line_at_home(pid);
}

std::string as_clock(uint64_t ms) {
    auto s = ms / 1000;
    if (s < 3600) return fmt::format("{}:{:02}", s / 60, s % 60);
    return fmt::format("{}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
}

Json json_of(const PsRows& rows) {
    return Json::array(rows, [](const auto& entry) {
        const auto& [pid, row] = entry;
        const auto& p = row.placed;
        auto json = Json::object({{"pid", pid.value},
                                  {"place", p.place},
                                  {"since_ms", p.since_ms},
                                  {"moves", p.moves},
                                  {"cpu_ms", p.cpu_ms},
                                  {"resident_bytes", p.resident_bytes},
                                  {"calls", p.calls},
                                  {"calls_s", p.calls_s},
                                  {"why", p.why},
                                  {"program", p.program},
                                  {"user", row.user},
                                  {"uid", row.uid},
                                  {"state", row.state},
                                  {"silent_ms", row.silence ? Json(row.silence->silent_ms) : Json()},
                                  {"locked", p.locked}});
        return with_protection(json, p, row.protection)
            .add({{"command", row.command}, {"job", row.job}, {"job_name", row.job_name}});
    });
}

}  // namespace omx
