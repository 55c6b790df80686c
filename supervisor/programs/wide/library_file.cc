#include "supervisor/programs/wide/library_file.h"

#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "supervisor/base/os/cache_directory.h"

namespace omx {
namespace {

bool may_run_code_from(const UniqueFd& file) {
    struct statvfs mount{};
    return fstatvfs(file.get(), &mount) == 0 && !(mount.f_flag & ST_NOEXEC);
}

// Landlock does not show, but it needs no_new_privs.
bool has_our_access(HomePid pid) {
    TaskStatus status(pid);
    return status.number("Uid") == geteuid() &&
           (status.number("NoNewPrivs") == 0 || prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1);
}

}  // namespace

bool LibraryFile::provide() {
    if (!path_.empty() && is_local_path(path_) && access(path_.c_str(), R_OK) == 0) return true;
    auto directories = temporary_cache_directories();
    directories.insert(directories.begin(), cache_directory());
    MountView mounts;
    const auto content = as_chars(content_);
    for (const auto& directory : directories) {
        // LD_PRELOAD gives these characters a meaning.
        if (directory.empty() || directory.find_first_of(" :$") != std::string::npos) continue;
        if (!make_private_directory(directory) || !may_run_code_from(find_local_file(directory, mounts))) continue;
        auto path = fmt::format("{}/{}{:016x}.so", directory, name_prefix_, std::hash<std::string_view>()(content));
        if (read_proc_file(path) != content && !replace_cached_file(path, content)) continue;
        path_ = path;
        return true;
    }
    return false;
}

std::optional<std::string> LibraryFile::path_for(HomePid pid) {
    if (!has_our_access(pid) || !provide()) return std::nullopt;
    MountView mounts(HomeTid(pid.value));
    auto seen = find_local_file(fmt::format("/proc/{}/root{}", pid.value, path_), mounts);
    struct stat ours{}, its{};
    bool is_same = seen && stat(path_.c_str(), &ours) == 0 && fstat(seen.get(), &its) == 0 &&
                   ours.st_dev == its.st_dev && ours.st_ino == its.st_ino;
    return is_same && may_run_code_from(seen) ? std::optional(path_) : std::nullopt;
}

}  // namespace omx
