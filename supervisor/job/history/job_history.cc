#include "supervisor/job/history/job_history.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>

#include <algorithm>
#include <csignal>

#include "loader/os/local_files.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/waiting.h"
#include "protocol/transport/link.h"
#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

constexpr size_t kTimeDigits = 13;

bool is_name_of_record(const std::string& name) {
    return name.find_first_not_of("0123456789") == kTimeDigits && name[kTimeDigits] == '-';
}

bool is_own_directory(const std::filesystem::path& path) {
    struct stat about{};
    return stat(path.c_str(), &about) == 0 && S_ISDIR(about.st_mode) && about.st_uid == geteuid();
}

// A process that writes a record listens under this name and the job's id.
std::string writer_prefix() { return fmt::format("omxsup-history/{}/", geteuid()); }

// A connection that is never accepted ends when the listener exits.
void await_writers() {
    const auto deadline = deadline_in(std::chrono::seconds(2));
    for (const auto& name : abstract_names(writer_prefix())) {
        auto writer = abstract_socket(name, connect);
        if (writer && peer_uid(writer->get()) == geteuid()) await_events(writer->get(), POLLIN, deadline);
    }
}

// Empty if another job has deleted the file meanwhile.
Result<std::optional<JobRecord>> read_record(const std::filesystem::path& path) {
    UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW));
    struct stat about{};
    if (!file && (errno == ENOENT || errno == ESTALE)) return std::nullopt;
    if (!file || fstat(file.get(), &about) < 0) return fail_errno("cannot be read");
    if (!S_ISREG(about.st_mode) || about.st_uid != geteuid() ||
        std::cmp_greater(about.st_size, JobRecord::kMaxFileBytes))
        return fail("is not a record of yours; delete it");
    std::string text(static_cast<size_t>(about.st_size), '\0');
    auto size = pread(file.get(), text.data(), text.size(), 0);
    if (size < 0) return fail_errno("cannot be read");
    auto job = OMX_VALUE(parse_job_record(std::string_view(text).substr(0, static_cast<size_t>(size))));
    return job;
}

}  // namespace

bool keeps_job_history(const Policy& policy) {
    auto allows = [](const PolicyFile* layer) { return layer->top.number("job-history", 1) != 0; };
    return policy.mistake.empty() && std::ranges::all_of(policy.layers(), allows);
}

Result<JobHistory> JobHistory::of_user() {
    const char *state = std::getenv("XDG_STATE_HOME"), *home = std::getenv("HOME");
    if (state && *state == '/') return JobHistory(state, "omxsup/jobs", true);
    if (home && *home == '/') return JobHistory(home, ".local/state/omxsup/jobs", false);
    return fail("ended jobs are not recorded, because neither $XDG_STATE_HOME nor $HOME is set");
}

Status JobHistory::make_directory() const {
    // A missing $XDG_STATE_HOME is made, but nothing inside another user's directory, as under sudo.
    auto existing = base_;
    while (may_make_base_ && access(existing.c_str(), F_OK) != 0 && existing.has_relative_path())
        existing = existing.parent_path();
    struct stat about{};
    bool is_for_all = existing != base_ && stat(existing.c_str(), &about) == 0 && (about.st_mode & S_ISVTX);
    if (!is_for_all && !is_own_directory(existing)) return fail(existing.string() + " is not a directory of yours");
    std::filesystem::path made;
    for (const auto& part : directory_) mkdir((made /= part).c_str(), S_IRWXU);
    return is_own_directory(directory_) ? Status() : fail(directory_.string() + " is not a directory of yours");
}

std::vector<std::string> JobHistory::file_names() const {
    std::vector<std::string> names;
    std::error_code error;
    for (std::filesystem::directory_iterator each(directory_, error), end; !error && each != end; each.increment(error))
        if (auto name = each->path().filename().string(); is_name_of_record(name)) names.push_back(std::move(name));
    std::ranges::sort(names);
    return names;
}

Status JobHistory::add(const JobRecord& job) const {
    if (!is_own_directory(directory_)) OMX_TRY(make_directory());
    auto names = file_names();
    for (size_t i = 0; i + kMaxJobs <= names.size(); i++) unlink((directory_ / names[i]).c_str());
    auto path =
        directory_ / fmt::format("{:0{}}-{}", job.identity.started_ms + job.elapsed_ms, kTimeDigits, job.identity.id);
    return replace_file(path, format_job_record(job), "can't write " + path.string());
}

void JobHistory::add_without_waiting(const JobRecord& job) const {
    if (is_local_path(directory_)) return void(add(job));
    auto sign = abstract_listener(writer_prefix() + job.identity.id).value_or(UniqueFd());
    if (fork() != 0) return;
    // A server that never answers must not keep the job's links and pipes open.
    dup2(sign.get(), STDIN_FILENO);
    close_range(STDERR_FILENO + 1, ~0U, 0);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    _exit(add(job) ? 0 : 1);
}

JobHistory::Records JobHistory::read() const {
    await_writers();
    Records all;
    if (access(directory_.c_str(), R_OK | X_OK) != 0 && errno != ENOENT)
        all.problems.push_back(printable(fail_errno("can't read " + directory_.string()).error().what));
    for (const auto& name : file_names()) {
        if (name.ends_with(kDraftSuffix)) continue;
        auto job = read_record(directory_ / name);
        if (!job)
            all.problems.push_back(printable(fmt::format("{} {}", (directory_ / name).string(), job.error().what)));
        if (job && *job) all.jobs.push_back(std::move(**job));
    }
    return all;
}

}  // namespace omx
