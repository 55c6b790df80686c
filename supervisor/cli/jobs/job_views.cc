#include "supervisor/cli/jobs/job_views.h"

#include <fmt/ranges.h>
#include <sys/wait.h>

#include <algorithm>
#include <set>

#include "protocol/base/words.h"
#include "supervisor/cli/status/process_rows.h"
#include "supervisor/job/summary/job_summary.h"

namespace omx {
namespace {

using Cells = std::vector<std::string>;

bool begins_character(char byte) { return (byte & 0xc0) != 0x80; }
size_t characters_in(std::string_view text) { return std::ranges::count_if(text, begins_character); }

std::string cut_to(std::string text, size_t width) {
    constexpr std::string_view kMore = "...";
    if (characters_in(text) <= width) return text;
    size_t end = 0;
    for (size_t kept = 0; !begins_character(text[end]) || kept++ < width - kMore.size();) end++;
    return text.substr(0, end).append(kMore);
}

// `sides` has < or > for each column but the last, which takes what is left of the width. A column with an empty
// heading is left out.
std::string as_columns(std::vector<Cells> rows, std::string_view sides, size_t width) {
    constexpr size_t kLeastForCommand = 24;
    for (auto& row : rows)
        for (auto& cell : row) cell = printable(cell);
    std::vector<size_t> widths(sides.size());
    for (const auto& row : rows)
        for (size_t i = 0; i < sides.size(); i++) widths[i] = std::max(widths[i], characters_in(row[i]));
    std::string text;
    for (const auto& row : rows) {
        std::string line;
        for (size_t i = 0; i < sides.size(); i++) {
            std::string blanks(widths[i] - characters_in(row[i]), ' ');
            if (!rows.front()[i].empty()) line += (sides[i] == '<' ? row[i] + blanks : blanks + row[i]) + "  ";
        }
        auto room = std::max(width - std::min(width, characters_in(line)), kLeastForCommand);
        text += line + (width ? cut_to(row.back(), room) : row.back()) + "\n";
    }
    return text;
}

std::string as_memory(uint64_t bytes) {
    auto mib = static_cast<double>(bytes) / (1 << 20);
    return mib < 1024 ? fmt::format("{:.0f}M", mib) : fmt::format("{:.1f}G", mib / 1024);
}

std::string or_dash(const std::string& text) { return text.empty() ? "-" : text; }

std::string end_of_command(int status) {
    if (WIFEXITED(status)) return fmt::format("exit {}", WEXITSTATUS(status));
    const char* name = sigabbrev_np(WTERMSIG(status));
    return name ? fmt::format("SIG{}", name) : fmt::format("signal {}", WTERMSIG(status));
}

std::string status_of(const JobRecord& job) {
    return job.state == JobRecord::kEnded && job.wait_status ? end_of_command(*job.wait_status) : job.state;
}

std::string count_of_processes(uint64_t count) { return counted(count, "process", "es"); }

// Of a job that has not ended.
std::string state_remark(const JobRecord& job, const JobActivity& now) {
    if (job.state == kRunning) return {};
    std::vector<std::string> nodes;
    nodes.reserve(now.silent_ms.size());
    for (const auto& [node, ms] : now.silent_ms)
        nodes.push_back(fmt::format("node {} for {}", node, as_duration(static_cast<double>(ms) / 1000)));
    return fmt::format("({}{}{}) ", job.state, nodes.empty() ? "" : ": ", fmt::join(nodes, ", "));
}

std::string state_in_full(const JobRecord& job, const std::optional<JobActivity>& now) {
    const auto elapsed = as_duration(static_cast<double>(job.elapsed_ms) / 1000);
    if (!now || job.state != kNotAnswering) return fmt::format("{} {} {}", job.state, now ? "for" : "after", elapsed);
    uint64_t longest_ms = 0;
    for (const auto& [node, ms] : now->silent_ms) longest_ms = std::max(longest_ms, ms);
    // Nobody knows since when a supervisor has been silent.
    const auto silence = now->silent_ms.empty() ? "" : fmt::format(" for {} s", longest_ms / 1000);
    return fmt::format("{}{}; it began {} ago", job.state, silence, elapsed);
}

}  // namespace

std::string table_of_running(const std::vector<ShownJob>& jobs, bool with_user, size_t width) {
    std::vector<Cells> rows{
        {"ID", with_user ? "USER" : "", "NAME", "AGE", "RUNNING", "WAITING", "MACHINES", "CPUS", "EXPOSED", "COMMAND"}};
    for (const auto& [job, user, now] : jobs) {
        if (!now) continue;
        rows.push_back({job.identity.id, user, or_dash(job.identity.name), as_clock(job.elapsed_ms),
                        std::to_string(now->running), std::to_string(now->waiting), std::to_string(now->places.size()),
                        fmt::format("{:.1f}", now->cpus), now->exposed ? as_clock(now->exposed_cpu_ms) : "-",
                        state_remark(job, *now) + job.identity.command});
    }
    return as_columns(std::move(rows), "<<<>>>>>>", width);
}

std::string table_of_ended(const std::vector<ShownJob>& jobs, size_t width) {
    std::set<std::string> homes;
    std::vector<Cells> rows{
        {"ID", "NAME", "HOME", "ENDED", "STATUS", "ELAPSED", "CPU", "PEAK", "RECOVERED", "LOST", "COMMAND"}};
    for (const auto& [job, user, now] : jobs) {
        if (now) continue;
        homes.insert(job.home);
        rows.push_back(
            {job.identity.id, or_dash(job.identity.name), job.home,
             as_local_time(static_cast<time_t>((job.identity.started_ms + job.elapsed_ms) / 1000), "%b %d %H:%M"),
             status_of(job), as_clock(job.elapsed_ms), as_clock(job.cpu_ms) + (job.is_partial ? "+" : ""),
             as_memory(job.peak_bytes), std::to_string(job.recovered), std::to_string(job.lost), job.identity.command});
    }
    if (homes.size() <= 1) rows.front()[2].clear();
    return as_columns(std::move(rows), "<<<<<>>>>>", width);
}

std::string job_in_full(const ShownJob& shown) {
    const auto& [job, user, now] = shown;
    const auto& identity = job.identity;
    std::string text;
    auto add = [&](std::string_view what, const std::string& value) {
        text += fmt::format("{:<13}{}\n", what, printable(value));
    };
    add("Job", identity.id + (identity.name.empty() ? "" : fmt::format(" ({})", identity.name)));
    add("Command", identity.command);
    add("Started",
        fmt::format("{} by {} on {}, as process {}", as_local_time(static_cast<time_t>(identity.started_ms / 1000)),
                    user, job.home, identity.pid.value));
    add("State",
        state_in_full(job, now) + (job.wait_status ? fmt::format(" ({})", end_of_command(*job.wait_status)) : ""));
    if (!job.save_file.empty()) add("Save file", job.save_file);
    if (now) {
        for (const auto& [node, ms] : now->silent_ms)
            add("Waits for", fmt::format("{}; `omxsup give-up {}` ends the wait", describe({node, ms}), node));
        add("Now", fmt::format("{} running, {} waiting, {:.1f} CPUs in use on {}", count_of_processes(now->running),
                               now->waiting, now->cpus, fmt::join(now->places, ", ")));
        add("Exposed", now->exposed ? fmt::format("{} with {} of CPU time", count_of_processes(now->exposed),
                                                  as_duration(static_cast<double>(now->exposed_cpu_ms) / 1000))
                                    : "nothing");
    }
    add("Peak memory", as_memory(job.peak_bytes) + " in one process");
    add("Failures", fmt::format("{} recovered, {} lost", count_of_processes(job.recovered), job.lost));
    for (const auto& line : describe_losses(job.losses, job.lost)) add("", line);
    for (const auto& line : job.summary) add(&line == job.summary.data() ? "Summary" : "", line);
    if (job.is_partial) add("", "these figures leave out what has run untraced");
    return text;
}

Json json_of(const ShownJob& shown) {
    const auto& job = shown.record;
    auto now = shown.activity.value_or(JobActivity());
    int status = job.wait_status.value_or(0);
    auto as_text = [](const std::string& text) { return Json(text); };
    auto machine = [](auto& each) { return Json::object({{"name", each.name}, {"cpu_ms", each.cpu_ms}}); };
    auto silent_node = [](auto& each) { return Json::object({{"name", each.first}, {"silent_ms", each.second}}); };
    auto loss = [](const LostProcess& each) {
        return Json::object({{"pid", each.pid.value}, {"node", each.node}, {"command", each.command}});
    };
    return Json::object({{"id", job.identity.id},
                         {"name", job.identity.name},
                         {"command", job.identity.command},
                         {"pid", job.identity.pid.value},
                         {"user", shown.user},
                         {"home", job.home},
                         {"state", job.state},
                         {"save_file", job.save_file},
                         {"exit_status", job.wait_status && WIFEXITED(status) ? Json(WEXITSTATUS(status)) : Json()},
                         {"signal", job.wait_status && !WIFEXITED(status) ? Json(WTERMSIG(status)) : Json()},
                         {"started_ms", job.identity.started_ms},
                         {"elapsed_ms", job.elapsed_ms},
                         {"running", now.running},
                         {"waiting", now.waiting},
                         {"places", Json::array(now.places, as_text)},
                         {"silent_nodes", Json::array(now.silent_ms, silent_node)},
                         {"cpus", Json::rounded(now.cpus, 2)},
                         {"exposed", now.exposed},
                         {"exposed_cpu_ms", now.exposed_cpu_ms},
                         {"cpu_ms", job.cpu_ms},
                         {"peak_bytes", job.peak_bytes},
                         {"recovered", job.recovered},
                         {"lost", job.lost},
                         {"losses", Json::array(job.losses, loss)},
                         {"partial", job.is_partial},
                         {"machine_count", job.machine_count},
                         {"machines", Json::array(job.machines, machine)},
                         {"summary", Json::array(job.summary, as_text)}});
}

}  // namespace omx
