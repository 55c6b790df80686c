#include "supervisor/job/history/save_owner.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <ranges>

#include "supervisor/job/history/job_history.h"
#include "supervisor/saving/file/save_claim.h"
#include "supervisor/saving/file/save_writer.h"

namespace omx {
namespace {

// Nothing in it is going to run, so it may be anybody's.
Result<SaveReader> look_into(const std::string& path) {
    return SaveReader::read(UniqueFd(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)));
}

// A process that is in no job gets a new id at each save.
bool is_same_job(const SavedJob& one, const SavedJob& other) {
    auto origin = [](const SavedJob& job) {
        return std::tie(job.machine.boot_id, job.processes.front().home_pid, job.processes.front().started);
    };
    return one.id == other.id || origin(one) == origin(other);
}

}  // namespace

JobFate fate_of(const SaveReader& reader, const std::string& path) {
    auto fate = reader.header().fate;
    auto history = JobHistory::of_user();
    if (fate >= JobFate::finished || !history) return fate;
    auto records = history->read().jobs;
    auto newest_first = std::views::reverse(records);
    auto last =
        std::ranges::find(newest_first, reader.job().id, [](const JobRecord& each) { return each.identity.id; });
    if (last == newest_first.end()) return fate;
    bool is_later_run = std::cmp_greater(last->identity.started_ms, reader.job().machine.realtime_ns / 1'000'000);
    bool has_same_name = std::filesystem::path(last->save_file).filename() ==
                         printable(real_path_of(path).filename().string(), BidiControls::keep);
    // A job marks its own file.
    bool marks_itself =
        fate != JobFate::unknown && reader.job().options.saves_itself && (!is_later_run || has_same_name);
    if (!marks_itself && last->state == JobRecord::kEnded && !last->lost && last->wait_status &&
        fate_by_status(*last->wait_status) != JobFate::ran_on)
        return fate_by_status(*last->wait_status);
    return is_later_run ? JobFate::ran_on : fate;
}

Status check_save_is_free(const std::string& path, const SavedJob* restored) {
    if (struct stat facts{}; stat(path.c_str(), &facts) < 0 || facts.st_size == 0) return {};
    auto reader = look_into(path);
    if (!reader) return fail(reader.error().what + "; remove it or choose another name");
    const auto& job = reader->job();
    bool is_outdated = restored && restored->id == job.id && restored->machine.realtime_ns >= job.machine.realtime_ns;
    if (is_outdated || fate_of(*reader, path) >= JobFate::finished) return {};
    return fail(fmt::format(
        "it has the save of job {} from {}, which has not finished; continue that with `omxsup restore {}`, or remove "
        "the file to begin anew",
        job.id, time_of_save(job), printable(path)));
}

Result<std::string> keep_unfinished_save(const std::string& path, const SavedJob& replacement) {
    auto reader = look_into(path);
    if (!reader || is_same_job(reader->job(), replacement) || fate_of(*reader, path) == JobFate::finished) return "";
    auto id = reader->job().id;
    std::ranges::replace(id, '/', '_');
    auto real = real_path_of(path).string();
    auto other = fmt::format("{}.{}", real, id);
    auto kept = check_save_target(other);
    if (kept) unlink(other.c_str());
    if (kept && link(real.c_str(), other.c_str()) < 0 && rename(real.c_str(), other.c_str()) < 0)
        kept = fail(std::strerror(errno));
    if (!kept)
        return fail(fmt::format("the earlier save of job {} cannot be kept as {}: {}", id, printable(other),
                                kept.error().what));
    return fmt::format("the file had the save of job {}, which may not have finished; that is now {}", id,
                       printable(other));
}

}  // namespace omx
