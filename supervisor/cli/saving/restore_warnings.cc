#include "supervisor/cli/saving/restore_warnings.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "loader/os/local_files.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/machine_directory.h"
#include "remote/daemon/admin/log_file.h"
#include "supervisor/base/os/cache_directory.h"
#include "supervisor/base/os/terminal.h"
#include "supervisor/saving/file/closed_files.h"
#include "supervisor/saving/file/save_claim.h"

namespace omx {
namespace {

bool is_file_of(int fd, const std::string& path) {
    struct stat opened{}, named{};
    return fstat(fd, &opened) == 0 && stat(path.c_str(), &named) == 0 &&
           FileId{opened.st_dev, opened.st_ino} == FileId{named.st_dev, named.st_ino};
}

// The shell has made or emptied it for this command.
bool is_fresh_output(int fd, const std::string& path) {
    struct stat facts{};
    return is_file_of(fd, path) && fstat(fd, &facts) == 0 && (facts.st_size == 0 || !(fcntl(fd, F_GETFL) & O_APPEND));
}

// Those of this command, and the saves, cut ends, records, logs, caches and keys that omxsup itself writes.
class OwnFiles {
public:
    OwnFiles(const SavedJob& job, const std::string& save_file) : job_(job), save_(real_path_of(save_file)) {
        add_directory(node_log_path(false).parent_path());
        add_directory(cache_directory());
        add_directory(user_config_directory());
    }

    [[nodiscard]] bool contains(const std::string& path) const {
        auto rest = path.starts_with(save_) ? path.substr(save_.size()) : "/";
        std::error_code error;
        bool is_save = std::filesystem::is_regular_file(path, error) && is_save_file(path);
        bool is_cut_end = rest.starts_with('.') && rest.contains(".cut");
        // omxsup may have made the directories above its own, but not one in which the job works.
        bool is_jobs = std::ranges::any_of(job_.notes.search.directories,
                                           [&](const auto& top) { return top.path.text() == path; });
        bool is_stored = std::ranges::any_of(directories_, [&](const auto& directory) {
            return path.starts_with(directory) || (!is_jobs && directory.starts_with(path + '/'));
        });
        return is_cut_end || is_stored || is_save || path.contains("/.omxsup-save-") ||
               path == std::filesystem::path(save_).parent_path() || is_fresh_output(STDOUT_FILENO, path) ||
               is_fresh_output(STDERR_FILENO, path);
    }

private:
    void add_directory(const std::filesystem::path& path) {
        if (path.is_absolute()) directories_.push_back(real_path_of(path).string() + '/');
    }

    const SavedJob& job_;
    std::string save_;
    std::vector<std::string> directories_;
};

// A terminal is open for writing too.
bool lacks_its_input(const SavedJob& job) {
    auto is_piped_input = [&](const SavedOpenFile& file) {
        const auto* stream = std::get_if<SavedStream>(&job.objects[file.object]);
        return stream && stream->number == STDIN_FILENO && (file.flags & O_ACCMODE) == O_RDONLY;
    };
    struct stat input{};
    return fstat(STDIN_FILENO, &input) == 0 && S_ISCHR(input.st_mode) && std::ranges::any_of(job.files, is_piped_input);
}

std::string_view what_job_did(const SavedJob& job, JobFate fate) {
    if (fate == JobFate::finished) return "ran on to its end";
    if (fate == JobFate::ran_on || fate == JobFate::failed) return "ran on";
    return fate == JobFate::unknown && job.options.saves_itself && job.options.save_every_s ? "may have run on" : "";
}

}  // namespace

RestoreWarnings::RestoreWarnings(const SavedJob& job, JobFate fate, const FileTerms& terms, TransferMeter& meter)
    : job_(job) {
    if (lacks_its_input(job))
        warn(
            "the job's standard input was a pipe from outside, and it gets the rest of that only from a pipe into "
            "`omxsup restore`");
    if (auto did = what_job_did(job, fate); !did.empty())
        warn(fmt::format("the job {} after its save at {}, and does all that again", did, time_of_save(job)));
    meter.begin("its directories are searched");
    OwnFiles own(job, terms.save_file);
    auto is_exempt = [&](const std::string& path) {
        auto real = real_path_of(path).string();
        return terms.accepted.contains(real) || own.contains(real);
    };
    auto [added, differing, is_complete] = compare_closed_files(job, terms.has_run_on, is_exempt, meter);
    if (!added.empty() || !differing.empty())
        warn("these files differ from the time of the save; if the job uses one, its result may be wrong:");
    for (const auto* lines : {&added, &differing})
        for (const auto& line : *lines) text_ += fmt::format("  {}\n", line);
    if (!is_complete) warn("the job's directories have too many files, so not all of them are compared");
    // A job that has ended with its save has made none of the new files.
    needs_consent_ = !differing.empty() || (terms.has_run_on && (!added.empty() || !is_complete));
}

void RestoreWarnings::warn(std::string_view line) { text_ += fmt::format("omxsup: warning: {}\n", line); }

void RestoreWarnings::warn_of_ended_saves() {
    if (auto file = job_.notes.own_file.text(); !file.empty())
        warn(fmt::format("the job saved itself to {}, and does so again only with --save-to", printable(file)));
}

bool RestoreWarnings::has_question() const { return needs_consent_ && can_ask() && owns_terminal(); }

Status RestoreWarnings::ask() {
    print_to_stderr("{}", std::exchange(text_, ""));
    return is_confirmed("restore the job all the same?") ? Status() : fail("you have declined, and nothing is changed");
}

void RestoreWarnings::print(const std::vector<std::string>& notices, const JobInit& init) {
    for (const auto& notice : notices) text_ += fmt::format("omxsup: {}\n", notice);
    if (text_.empty()) return;
    // If the job writes to the same file, neither may overwrite the other.
    auto end = lseek(STDERR_FILENO, 0, SEEK_END);
    print_to_stderr("{}", std::exchange(text_, ""));
    for (const auto& process : job_.processes) {
        for (const auto& descriptor : process.descriptors) {
            const auto& file = job_.files[descriptor.file];
            const auto* data = std::get_if<SavedDataFile>(&job_.objects[file.object]);
            if (!data || file.offset != end || (file.flags & O_ACCMODE) == O_RDONLY ||
                !is_file_of(STDERR_FILENO, data->path.text()))
                continue;
            lseek(get_descriptor(init.outer_id(process.pid), descriptor.number).get(), 0, SEEK_END);
        }
    }
}

}  // namespace omx
