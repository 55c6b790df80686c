#include "supervisor/checkpoints/effects/file_calls.h"

#include <linux/fs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <filesystem>

#include "protocol/base/words.h"
#include "protocol/syscalls/heap_arena.h"

namespace omx {
namespace {

// Arguments are given by their index. In a call with "at", a path's directory is the argument before it.
struct FileCallRow {
    uint32_t nr;
    FileCall kind;
    LastLink last = LastLink::follow;
    int path = -1;
    bool is_at = false;
    int flags = -1;  // They may have AT_SYMLINK_NOFOLLOW.
    int second_path = -1;
};

constexpr auto kFileCalls = [] {
    using enum FileCall;
    using enum LastLink;
    constexpr bool kAt = true, kPlain = false;
    return std::to_array<FileCallRow>({
        // clang-format off
        {SYS_stat, looks_up, follow, 0}, {SYS_lstat, looks_up, keep, 0}, {SYS_newfstatat, looks_up, follow, 1, kAt, 3},
        {SYS_statx, looks_up, follow, 1, kAt, 2}, {SYS_access, looks_up, follow, 0},
        {SYS_faccessat, looks_up, follow, 1, kAt}, {SYS_faccessat2, looks_up, follow, 1, kAt, 3},
        {SYS_readlink, looks_up, keep, 0}, {SYS_readlinkat, looks_up, keep, 1, kAt}, {SYS_execve, looks_up, follow, 0},
        {SYS_execveat, looks_up, follow, 1, kAt, 4}, {SYS_chdir, looks_up, follow, 0},
        {SYS_open, opens, follow, 0}, {SYS_creat, opens, follow, 0}, {SYS_openat, opens, follow, 1, kAt},
        {SYS_mkdir, makes_name, keep, 0}, {SYS_mkdirat, makes_name, keep, 1, kAt},
        {SYS_symlink, makes_name, keep, 1}, {SYS_symlinkat, makes_name, keep, 2, kAt},
        {SYS_link, links, keep, 0, kPlain, -1, 1}, {SYS_linkat, links, keep, 1, kAt, -1, 3},
        {SYS_chmod, changes_named_file, follow, 0}, {SYS_fchmodat, changes_named_file, follow, 1, kAt},
        {SYS_chown, changes_named_file, follow, 0}, {SYS_lchown, changes_named_file, keep, 0},
        {SYS_fchownat, changes_named_file, follow, 1, kAt, 4},
        {SYS_utime, changes_named_file, follow, 0}, {SYS_utimes, changes_named_file, follow, 0},
        {SYS_utimensat, changes_named_file, follow, 1, kAt, 3}, {SYS_setxattr, changes_named_file, follow, 0},
        {SYS_truncate, changes_named_file, follow, 0},
        {SYS_unlink, removes_name, keep, 0}, {SYS_unlinkat, removes_name, keep, 1, kAt},
        {SYS_rmdir, removes_name, keep, 0},
        {SYS_rename, renames, keep, 0, kPlain, -1, 1}, {SYS_renameat, renames, keep, 1, kAt, -1, 3},
        {SYS_renameat2, renames, keep, 1, kAt, -1, 3},
        {SYS_write, writes}, {SYS_writev, writes}, {SYS_pwrite64, writes}, {SYS_pwritev, writes}, {SYS_lseek, seeks},
        {SYS_sendfile, copies}, {SYS_copy_file_range, copies}, {SYS_ftruncate, resizes}, {SYS_fallocate, resizes},
        {SYS_fchmod, changes_attributes}, {SYS_fchown, changes_attributes}, {SYS_fsetxattr, changes_attributes},
        {SYS_fremovexattr, changes_attributes}, {SYS_flock, locks},
        // clang-format on
    });
}();

FileCallRow row_of_file_call(uint32_t nr) {
    const auto* found = std::ranges::find(kFileCalls, nr, &FileCallRow::nr);
    return found == kFileCalls.end() ? FileCallRow{nr, FileCall::none} : *found;
}

LastLink last_link_of(const FileCallRow& row, const CallArgs& args) {
    const auto open_flags = open_flags_of(row.nr, args).value_or(0);
    const bool is_exclusive = (open_flags & O_CREAT) && (open_flags & O_EXCL);
    const bool has_flag = row.flags >= 0 && (args.at(static_cast<size_t>(row.flags)) & AT_SYMLINK_NOFOLLOW);
    return has_flag || is_exclusive || (open_flags & O_NOFOLLOW) ? LastLink::keep : row.last;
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

std::optional<struct stat> identity_and_size_in(const struct statx& facts) {
    constexpr unsigned kNeeded = STATX_TYPE | STATX_MODE | STATX_INO | STATX_SIZE | STATX_MTIME;
    if ((facts.stx_mask & kNeeded) != kNeeded) return std::nullopt;
    struct stat plain{};
    plain.st_dev = makedev(facts.stx_dev_major, facts.stx_dev_minor);
    plain.st_ino = facts.stx_ino;
    plain.st_mode = facts.stx_mode;
    plain.st_size = static_cast<off_t>(facts.stx_size);
    plain.st_mtim = {facts.stx_mtime.tv_sec, facts.stx_mtime.tv_nsec};
    return plain;
}

std::string link_to_directory(HomeTid tid, int directory) {
    return directory == AT_FDCWD ? fmt::format("/proc/{}/cwd", tid.value)
                                 : fmt::format("/proc/{}/fd/{}", tid.value, directory);
}

}  // namespace

std::string CallPath::through_proc(HomeTid tid, bool has_own_root) const {
    if (!text.starts_with('/')) return fmt::format("{}/{}", link_to_directory(tid, directory), text);
    return has_own_root ? fmt::format("/proc/{}/root{}", tid.value, text) : text;
}

std::string CallPath::absolute(HomeTid tid, bool has_own_root) const {
    if (text.starts_with('/')) return text;
    std::error_code error;
    std::string start = std::filesystem::read_symlink(link_to_directory(tid, directory), error);
    if (!start.starts_with('/')) return {};
    if (has_own_root) {
        // After a chroot within our mount namespace, the kernel shows us the path from our own root.
        const std::string root = std::filesystem::read_symlink(fmt::format("/proc/{}/root", tid.value), error);
        if (root != "/" && start.starts_with(root)) start.erase(0, root.size());
    }
    return fmt::format("{}/{}", start == "/" ? "" : start, text);
}

FileCall file_call_of(uint32_t nr, const CallArgs& args) {
    const auto command = static_cast<uint32_t>(args[1]);
    const bool sets_lock =
        command == F_SETLK || command == F_SETLKW || command == F_OFD_SETLK || command == F_OFD_SETLKW;
    if (nr == SYS_fcntl && sets_lock) return FileCall::locks;
    if (nr == SYS_ioctl && command == FICLONE) return FileCall::copies;
    if (nr == SYS_renameat2 && (static_cast<uint32_t>(args[4]) & ~uint32_t{RENAME_NOREPLACE})) return FileCall::none;
    return nr == SYS_utimensat && !args[1] ? FileCall::changes_attributes : row_of_file_call(nr).kind;
}

std::optional<uint64_t> open_flags_of(uint32_t nr, const CallArgs& args) {
    if (nr == SYS_creat) return O_WRONLY | O_CREAT | O_TRUNC;
    return nr == SYS_open || nr == SYS_openat ? std::optional(args[nr == SYS_openat ? 2 : 1]) : std::nullopt;
}

std::optional<uint64_t> directory_mode_of(uint32_t nr, const CallArgs& args) {
    return nr == SYS_mkdir || nr == SYS_mkdirat ? std::optional(args[nr == SYS_mkdirat ? 2 : 1]) : std::nullopt;
}

int changed_descriptor(const CallHead& call) {
    return static_cast<int>(call.args[call.nr == SYS_copy_file_range ? 2 : 0]);
}

int copied_descriptor(const CallHead& call) {
    if (call.nr == SYS_ioctl) return static_cast<int>(call.args[2]);
    return static_cast<int>(call.args[call.nr == SYS_sendfile ? 1 : 0]);
}

LookupAnswer answer_of(const HomeCall& call, int64_t result, const CallMemory& memory) {
    LookupAnswer answer{.result = result};
    const auto row = row_of_file_call(call.nr);
    const size_t buffer_at = call.nr == SYS_statx ? 4 : static_cast<size_t>(row.path) + 1;
    const auto buffer = [&](size_t bytes) { return result < 0 ? nullptr : memory(call.deputy.at(buffer_at), bytes); };
    if (call.nr == SYS_stat || call.nr == SYS_lstat || call.nr == SYS_newfstatat) {
        if (const auto* facts = buffer(sizeof(struct stat)))
            std::memcpy(&answer.facts.emplace(), facts, sizeof(struct stat));
    } else if (call.nr == SYS_statx) {
        struct statx facts{};
        if (const auto* given = buffer(sizeof facts)) std::memcpy(&facts, given, sizeof facts);
        answer.facts = identity_and_size_in(facts);
    } else if (call.nr == SYS_readlink || call.nr == SYS_readlinkat) {
        const bool is_whole = result > 0 && result < static_cast<int>(call.guest.at(buffer_at + 1));
        const auto bytes = static_cast<size_t>(result);
        if (const auto* text = is_whole ? buffer(bytes) : nullptr) answer.link_target = as_text({text, bytes});
        if (result == -EINVAL) answer.link_target = "";
    }
    return answer;
}

std::vector<CallPath> paths_of(const HomeCall& call, const CallMemory& memory) {
    const auto row = row_of_file_call(call.nr);
    std::vector<CallPath> paths;
    for (int index : {row.path, row.second_path}) {
        if (index < 0) break;
        const auto at = static_cast<size_t>(index);
        const char* text = reinterpret_cast<const char*>(memory(call.deputy.at(at), 1));
        if (!text || !*text) return {};
        const int directory = row.is_at ? static_cast<int>(call.guest.at(at - 1)) : AT_FDCWD;
        paths.push_back({directory, text, last_link_of(row, call.guest)});
    }
    return paths;
}

std::vector<CallPath> paths_of(const CallHead& head, View body) {
    if (row_of_file_call(head.nr).path < 0) return {};
    HeapArena arena;
    const auto call = decode_call(body, arena);
    if (!call || arena.has_partial_buffer()) return {};
    return paths_of(*call, [&](uint64_t address, size_t) { return arena.from(address).data(); });
}

// Programs take locks and consume inputs by making and removing names.
bool may_be_made_twice(uint32_t nr, const CallArgs& args) {
    using enum FileCall;
    const auto kind = file_call_of(nr, args);
    const bool is_exclusive =
        (open_flags_of(nr, args).value_or(0) & O_EXCL) || (nr == SYS_renameat2 && static_cast<uint32_t>(args[4]));
    const bool is_listed = kind == opens || kind == changes_named_file || (kind >= renames && kind != locks);
    return is_listed && nr != SYS_truncate && !is_exclusive && !makes_read_only(nr, args);
}

bool is_kernels_path(std::string_view path) {
    return path.starts_with("/proc/") || path.starts_with("/sys/") || path.starts_with("/memfd:") ||
           (path.starts_with("/dev/") && !path.starts_with("/dev/shm/"));
}

bool may_be_changed_twice(std::string_view path) {
    while (path.ends_with('/')) path.remove_suffix(1);
    return path.starts_with('/') && !is_kernels_path(path) && !names_lock(path) &&
           !names_lock(path.substr(0, path.rfind('/')));
}

}  // namespace omx
