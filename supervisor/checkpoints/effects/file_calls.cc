#include "supervisor/checkpoints/effects/file_calls.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>

#include "loader/os/local_files.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

// A path is given by the index of its argument. In a call with "at", its directory is the argument before it.
struct FileCallRow {
    uint32_t nr;
    FileCall kind;
    int path = -1, second_path = -1;
    bool is_at = false;
};

constexpr auto kFileCalls = [] {
    using enum FileCall;
    return std::to_array<FileCallRow>({
        // clang-format off
        {SYS_open, opens, 0}, {SYS_creat, opens, 0}, {SYS_openat, opens, 1, -1, true},
        {SYS_mkdir, claims_name, 0}, {SYS_mkdirat, claims_name, 1, -1, true},
        {SYS_link, claims_name, 1}, {SYS_linkat, claims_name, 3, -1, true},
        {SYS_symlink, claims_name, 1}, {SYS_symlinkat, claims_name, 2, -1, true},
        {SYS_chmod, changes_named_file, 0}, {SYS_fchmodat, changes_named_file, 1, -1, true},
        {SYS_chown, changes_named_file, 0}, {SYS_lchown, changes_named_file, 0},
        {SYS_fchownat, changes_named_file, 1, -1, true},
        {SYS_utime, changes_named_file, 0}, {SYS_utimes, changes_named_file, 0},
        {SYS_utimensat, changes_named_file, 1, -1, true},
        {SYS_setxattr, changes_named_file, 0},
        {SYS_unlink, removes_name, 0}, {SYS_unlinkat, removes_name, 1, -1, true}, {SYS_rmdir, removes_name, 0},
        {SYS_rename, renames, 0, 1}, {SYS_renameat, renames, 1, 3, true},
        {SYS_renameat2, renames, 1, 3, true},
        {SYS_write, writes}, {SYS_writev, writes}, {SYS_pwrite64, writes}, {SYS_pwritev, writes}, {SYS_lseek, seeks},
        {SYS_sendfile, copies}, {SYS_copy_file_range, copies}, {SYS_ftruncate, resizes}, {SYS_fallocate, resizes},
        {SYS_fchmod, changes_attributes}, {SYS_fchown, changes_attributes}, {SYS_fsetxattr, changes_attributes},
        {SYS_fsync, syncs}, {SYS_fdatasync, syncs}, {SYS_sync_file_range, syncs},
        {SYS_close, closes}, {SYS_flock, locks},
        // clang-format on
    });
}();

FileCallRow row_of_file_call(uint32_t nr) {
    const auto* found = std::ranges::find(kFileCalls, nr, &FileCallRow::nr);
    return found == kFileCalls.end() ? FileCallRow{nr, FileCall::none} : *found;
}

bool names_lock(std::string_view path) {
    const auto name = lower_case(path.substr(path.rfind('/') + 1));
    for (auto at = name.find("lock"); at != std::string::npos; at = name.find("lock", at + 1)) {
        bool is_block_or_clock = at > 0 && (name[at - 1] == 'b' || name[at - 1] == 'c') &&
                                 (at == 1 || !std::isalpha(static_cast<unsigned char>(name[at - 2])));
        if (!is_block_or_clock) return true;
    }
    return name.ends_with(".lck") || name.ends_with(".pid") || name.contains("mutex");
}

// A second run could not open such a file for writing.
bool makes_read_only(uint32_t nr, const CallArgs& args) {
    if (nr == SYS_chmod || nr == SYS_fchmod || nr == SYS_creat) return !(args[1] & S_IWUSR);
    if (nr == SYS_fchmodat || (nr == SYS_open && (args[1] & O_CREAT))) return !(args[2] & S_IWUSR);
    return nr == SYS_openat && (args[2] & O_CREAT) && !(args[3] & S_IWUSR);
}

}  // namespace

FileCall file_call_of(uint32_t nr, const CallArgs& args) {
    if (nr == SYS_renameat2 && static_cast<uint32_t>(args[4])) return FileCall::none;
    if ((nr == SYS_open || nr == SYS_openat) && (args[nr == SYS_open ? 1 : 2] & O_EXCL)) return FileCall::claims_name;
    if (makes_read_only(nr, args)) return FileCall::none;
    return nr == SYS_utimensat && !args[1] ? FileCall::changes_attributes : row_of_file_call(nr).kind;
}

int changed_descriptor(const CallHead& call) {
    return static_cast<int>(call.args[call.nr == SYS_copy_file_range ? 2 : 0]);
}

int copied_descriptor(const CallHead& call) { return static_cast<int>(call.args[call.nr == SYS_sendfile ? 1 : 0]); }

std::vector<std::string> paths_changed_by(const HomeCall& call) {
    constexpr uint64_t kFirstAddress = 1 << 16;
    auto row = row_of_file_call(call.nr);
    std::vector<std::string> paths;
    for (int index : {row.path, row.second_path}) {
        if (index < 0) break;
        auto at = static_cast<size_t>(index);
        if (call.deputy.at(at) < kFirstAddress) return {};
        int directory = row.is_at ? static_cast<int>(call.guest.at(at - 1)) : AT_FDCWD;
        auto start = directory == AT_FDCWD ? "cwd" : fmt::format("fd/{}", directory);
        std::error_code may_be_absolute;
        auto path = std::filesystem::read_symlink(fmt::format("/proc/{}/{}", call.tid.value, start), may_be_absolute) /
                    std::bit_cast<const char*>(call.deputy.at(at));
        path = path.lexically_normal();
        paths.push_back((path.has_filename() ? path : path.parent_path()).string());
    }
    return paths;
}

std::optional<bool> name_exists(HomeTid tid, const std::string& path) {
    constexpr int kFlags = AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT;
    const std::filesystem::path seen = fmt::format("/proc/{}/root{}", tid.value, path);
    MountView mounts(tid);
    auto directory = find_local_file(seen.parent_path(), mounts);
    struct statx facts{};
    if (directory && statx(directory.get(), seen.filename().c_str(), kFlags, 0, &facts) == 0) return true;
    return errno == ENOENT ? std::optional(false) : std::nullopt;
}

bool may_be_changed_twice(std::string_view path) {
    while (path.ends_with('/')) path.remove_suffix(1);
    bool is_kernels = path.starts_with("/proc/") || path.starts_with("/sys/") || path.starts_with("/memfd:") ||
                      (path.starts_with("/dev/") && !path.starts_with("/dev/shm/"));
    return path.starts_with('/') && !is_kernels && !names_lock(path) && !names_lock(path.substr(0, path.rfind('/')));
}

}  // namespace omx
