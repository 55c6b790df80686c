#include "supervisor/base/counters/stats_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <thread>

#include "loader/os/cpu_usage.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/unique_fd.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

constexpr std::string_view kFailure = "can't write the report of --stats";

struct stat status_of(int fd) {
    struct stat status{};
    fstat(fd, &status);
    return status;
}

// A file thread has descriptors of its own.
std::string link_to(int fd) { return fmt::format("/proc/thread-self/fd/{}", fd); }

// Where the file is, or was until another supervisor replaced it.
std::string path_of(int fd) {
    constexpr std::string_view kDeleted = " (deleted)";
    std::error_code unknown;
    std::string path = std::filesystem::read_symlink(link_to(fd), unknown);
    if (status_of(fd).st_nlink == 0 && path.ends_with(kDeleted)) path.resize(path.size() - kDeleted.size());
    return path;
}

// The present version of the file, locked against the job's other supervisors. Invalid if there is none, or if it
// stays locked: a supervisor must not wait for long.
UniqueFd lock_latest(int fd) {
    constexpr int kTries = 200;
    constexpr std::chrono::milliseconds kPause{5};
    for (int tries = 0; tries < kTries; tries++) {
        UniqueFd file(open(path_of(fd).c_str(), O_RDWR | O_APPEND | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY));
        if (!file || !S_ISREG(status_of(file.get()).st_mode)) break;
        if (status_of(file.get()).st_uid != status_of(fd).st_uid) break;
        bool busy = flock(file.get(), LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK;
        if (!busy && status_of(file.get()).st_nlink > 0) return file;
        std::this_thread::sleep_for(kPause);
    }
    return {};
}

// False if the program writes there too, as with --stats=/dev/stdout. Such a file must stay the one that it has open.
bool has_only_reports(const std::string& text) {
    return std::ranges::all_of(split(text),
                               [](auto& line) { return line == "{" || line == "}" || line.starts_with("  "); });
}

// By rename, so that a reader sees the old text or the new one. Where that would change the file's owner or links, or
// the directory is read-only, it is rewritten in place.
Status replace_content(int file, const std::string& text) {
    auto old = status_of(file);
    auto make_alike = [&](int next) {
        return fchown(next, old.st_uid, old.st_gid) == 0 && fchmod(next, old.st_mode & 0777) == 0;
    };
    if (old.st_nlink == 1) {
        auto replaced = replace_file(path_of(file), text, kFailure, make_alike);
        // Rewriting a file for which there is no room would only lose its text.
        if (replaced || std::ranges::count(std::array{ENOSPC, EDQUOT, EFBIG, EIO}, replaced.error().code))
            return replaced;
    }
    if (ftruncate(file, 0) < 0) return fail_errno(kFailure);
    return write_text(file, text, kFailure);
}

}  // namespace

StatsFile::StatsFile(int file, int standard_error) : file_(file) {
    auto own = status_of(file), other = status_of(standard_error);
    replaceable_ = S_ISREG(own.st_mode) && (own.st_dev != other.st_dev || own.st_ino != other.st_ino);
}

Status StatsFile::write_interim(const std::string& report) {
    if (finished_ || !replaceable_ || !interim_.empty()) return {};
    auto file = lock_latest(file_);
    if (!file || !has_only_reports(read_proc_file(link_to(file.get())))) return {};
    interim_ = report;
    return write_text(file.get(), report, kFailure);
}

Status StatsFile::write_final(const std::string& report) {
    if (std::exchange(finished_, true)) return {};
    auto file = replaceable_ ? lock_latest(file_) : UniqueFd();
    if (interim_.empty()) return write_text(file ? file.get() : file_, report, kFailure);
    if (!file) return {};  // The caller has taken the interim report and removed the file.
    auto text = read_proc_file(link_to(file.get()));
    auto at = text.find(interim_);
    // The caller may use the file for something else by now.
    if (at == std::string::npos || !has_only_reports(text)) return {};
    return replace_content(file.get(), text.replace(at, interim_.size(), report));
}

}  // namespace omx
