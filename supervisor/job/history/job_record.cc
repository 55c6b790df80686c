#include "supervisor/job/history/job_record.h"

#include <fmt/format.h>

#include <climits>

#include "protocol/base/words.h"
#include "protocol/cluster/machine_directory.h"

namespace omx {
namespace {

constexpr std::string_view kRecordHead = "omxsup job ", kRecordVersion = "1", kRecordEnd = "end";

bool read_number(std::string_view text, uint64_t& number, uint64_t most = uint64_t{1} << 53) {
    number = parse_number<uint64_t>(text).value_or(UINT64_MAX);
    return number <= most;
}

auto texts_of(auto& job) {
    return std::array{std::pair{"id", &job.identity.id},
                      std::pair{"name", &job.identity.name},
                      std::pair{"command", &job.identity.command},
                      std::pair{"state", &job.state},
                      std::pair{"home", &job.home},
                      std::pair{"save-file", &job.save_file}};
}

auto numbers_of(auto& job) {
    return std::array{std::pair{"started-ms", &job.identity.started_ms},
                      std::pair{"elapsed-ms", &job.elapsed_ms},
                      std::pair{"cpu-ms", &job.cpu_ms},
                      std::pair{"peak-bytes", &job.peak_bytes},
                      std::pair{"recovered", &job.recovered},
                      std::pair{"lost", &job.lost},
                      std::pair{"machines", &job.machine_count}};
}

// The node's name may have blanks, so a tab follows it.
bool read_loss(std::string_view value, JobRecord& job) {
    uint64_t pid = 0;
    if (!read_number(take_until(value, ' '), pid, INT_MAX)) return false;
    auto node = take_until(value, '\t');
    job.losses.push_back({HomePid(static_cast<pid_t>(pid)), printable(node), printable(value)});
    return true;
}

// A later release may add keys without a new version.
bool read_field(std::string_view key, std::string_view value, JobRecord& job) {
    for (auto [name, text] : texts_of(job))
        if (key == name) {
            // Programs open the save file by this path.
            *text = printable(value, text == &job.save_file ? BidiControls::keep : BidiControls::replace);
            return true;
        }
    for (auto [name, number] : numbers_of(job))
        if (key == name) return read_number(value, *number);
    if (key == "loss") return read_loss(value, job);
    if (key == "summary") job.summary.push_back(printable(value));
    if (key == "partial") job.is_partial = true;
    if (key != "machine" && key != "pid" && key != "wait-status") return true;
    uint64_t number = 0;
    if (key == "machine") {
        if (!read_number(take_until(value, ' '), number)) return false;
        return job.machines.push_back({printable(value), number}), true;
    }
    if (!read_number(value, number, INT_MAX)) return false;
    if (key == "pid") job.identity.pid = HomePid(static_cast<pid_t>(number));
    if (key == "wait-status") job.wait_status = static_cast<int>(number);
    return true;
}

}  // namespace

bool JobRecord::is_called(const std::string& word) const {
    return identity.id == lower_case(word) || (!word.empty() && identity.name == word) ||
           (std::to_string(identity.pid.value) == word && home == machine_name());
}

JobRecord JobRecord::of(const JobIdentity& identity, const JobTally& tally) {
    return {.identity = identity,
            .state = std::string(tally.is_saved()       ? kSaved
                                 : tally.is_cancelled() ? kCancelled
                                                        : kEnded),
            .home = machine_name(),
            .wait_status = tally.wait_status(),
            .elapsed_ms = identity.age_ms(),
            .peak_bytes = tally.peak_bytes(),
            .recovered = tally.recovered(),
            .lost = tally.lost(),
            .is_partial = tally.is_partial(),
            .losses = tally.losses()};
}

std::string format_job_record(const JobRecord& job) {
    constexpr size_t kMaxNameBytes = 256, kMaxLineBytes = 2048;
    auto text = fmt::format("{}{}\n", kRecordHead, kRecordVersion);
    auto add = [&](std::string_view key, const std::string& value) {
        text += fmt::format("{} {}\n", key, printable(value.substr(0, kMaxLineBytes), BidiControls::keep));
    };
    for (auto [name, value] : texts_of(job))
        if (!value->empty()) add(name, *value);
    add("pid", std::to_string(job.identity.pid.value));
    if (job.wait_status) add("wait-status", std::to_string(*job.wait_status));
    for (auto [name, number] : numbers_of(job)) add(name, std::to_string(*number));
    if (job.is_partial) text += "partial\n";
    for (const auto& [name, cpu_ms] : job.machines)
        add("machine", fmt::format("{} {}", cpu_ms, name.substr(0, kMaxNameBytes)));
    for (const auto& line : job.summary) add("summary", line);
    for (const auto& [pid, node, command] : job.losses) {
        auto line = fmt::format("loss {} {}\t{}\n", pid.value, printable(node.substr(0, kMaxNameBytes)),
                                printable(command.substr(0, kMaxLineBytes)));
        if (text.size() + line.size() + kRecordEnd.size() < JobRecord::kMaxFileBytes) text += line;
    }
    return text.append(kRecordEnd).append("\n");
}

Result<JobRecord> parse_job_record(std::string_view text) {
    constexpr std::string_view kMark = "\xef\xbb\xbf";
    if (text.starts_with(kMark)) text.remove_prefix(kMark.size());
    auto head = take_text_line(text);
    if (!head.starts_with(kRecordHead)) return fail("is not the record of a job; delete it");
    if (auto version = head.substr(kRecordHead.size()); version != kRecordVersion)
        return fail(fmt::format("has format {}, which needs a newer omxsup", printable(version.substr(0, 20))));
    JobRecord job;
    for (size_t number = 2; !text.empty(); number++) {
        auto value = take_text_line(text);
        auto key = take_until(value, ' ');
        if (key == kRecordEnd && !job.identity.id.empty() && !job.state.empty()) return job;
        if (!read_field(key, value, job)) return fail(fmt::format("is damaged in line {}; delete it", number));
    }
    return fail("is incomplete; delete it");
}

}  // namespace omx
