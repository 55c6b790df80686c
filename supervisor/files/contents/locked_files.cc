#include "supervisor/files/contents/locked_files.h"
#include "loader/dump/held_files.h"
#include "loader/dump/original_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/mount_kinds.h"
#include "loader/procfs/descriptor_info.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include <filesystem>
#include <vector>

namespace omx {

namespace {
void add_locked(const std::filesystem::path& text, HomePid pid, std::set<uint64_t>& inodes) {
    for (const auto& lock : locks_listed_in(read_proc_file(text)))
        if (lock.kind == "POSIX" && lock.owner == pid.value)
            inodes.insert(std::strtoull(&lock.file[lock.file.rfind(':') + 1], nullptr, 10));
}

// The server of a FUSE file keeps its locks, so /proc does not list them. It does not say reliably whose they are.
bool may_be_locked_at_server(int file, const struct stat& facts) {
    struct statfs system;
    if (major(facts.st_dev) != 0 || fstatfs(file, &system) < 0 || system.f_type != FUSE_SUPER_MAGIC) return false;
    struct flock whole{.l_type = F_WRLCK, .l_whence = SEEK_SET};
    return fcntl(file, F_GETLK, &whole) < 0 || whole.l_type != F_UNLCK;
}
}  // namespace

// Who reads /proc/locks waits for a grace period of RCU, 10 ms and more: in that time a thousand descriptors tell of their own.
LockedFiles::LockedFiles(HomePid pid, HomeTid through) : through_(through) {
    constexpr size_t kMany = 1000;
    std::error_code closed;
    std::vector<std::filesystem::path> texts;
    for (auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/fdinfo", through.value), closed))
        if (texts.push_back(entry.path()); texts.size() > kMany) break;
    if (closed || texts.size() > kMany) add_locked("/proc/locks", pid, inodes_);
    else for (auto& text : texts) add_locked(text, pid, inodes_);
}

std::optional<int> LockedFiles::own_number(int file, bool to_write) const {
    struct stat wanted, link;
    bool is_served = is_path_only(file);                       // its server cannot be asked for its locks
    if (!cached_stat(file, wanted) || (!is_served && !inodes_.contains(wanted.st_ino) && !may_be_locked_at_server(file, wanted)))
        return std::nullopt;
    std::optional<int> found;
    for (auto [id, number] : descriptors_by_file(through_)) {
        if (id != FileId{wanted.st_dev, wanted.st_ino}) continue;
        auto path = fmt::format("/proc/{}/fd/{}", through_.value, number);
        if (lstat(path.c_str(), &link) < 0 || !(link.st_mode & S_IRUSR)) continue;     // as it may be used by that number
        bool writable = link.st_mode & S_IWUSR;
        if (to_write && !writable) continue;
        if (!found || writable == to_write) found = number;
    }
    return found;
}

}  // namespace omx
