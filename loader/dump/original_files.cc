#include "loader/dump/original_files.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <ctime>
#include <filesystem>

#include "loader/dump/held_files.h"
#include "loader/os/access_time.h"
#include "loader/os/local_files.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/base/file_systems.h"
#include "protocol/base/pidfd.h"

namespace omx {
namespace {

// An owner for signals that is nobody, like the default, but of another type. It has no effect, and no program sets it.
constexpr f_owner_ex kMark{.type = F_OWNER_PGRP, .pid = 0};

int access_mode(int fd) { return fcntl(fd, F_GETFL) & O_ACCMODE; }

bool have_one_inode(int one, int other) {
    const auto id = cached_id_of(one);
    return id && id == cached_id_of(other);
}

// A mark outlasts munmap, and the file may have been mapped through another open file since. A lock is not worth that
// risk.
bool is_marked_and_unlocked(int fd) {
    f_owner_ex owner{};
    if (fcntl(fd, F_GETOWN_EX, &owner) < 0 || owner.type != kMark.type || owner.pid != kMark.pid) return false;
    return DescriptorInfo(fd).locks().empty();  // POSIX locks are the process's, and are not listed for us.
}

}  // namespace

bool is_path_only(int fd) {
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_PATH);
}

bool is_data_file(int fd) {
    constexpr time_t kInstalledAfterSeconds = 3600;
    constexpr off_t kBlockBytes = 512;
    struct stat file;
    if (fstat(fd, &file) < 0 || !S_ISREG(file.st_mode) || file.st_nlink == 0) return false;
    bool is_installed = file.st_uid == 0 && file.st_ctim.tv_sec + kInstalledAfterSeconds < time(nullptr);
    bool is_program = file.st_mode & (S_IXUSR | S_IXGRP | S_IXOTH);
    if ((is_installed || is_program) && access_mode(fd) == O_RDONLY) return false;
    // Reading a hole through a mapping would fill it on tmpfs, and a file server may drop a file that nobody has open.
    auto system = file_system_of(fd);
    return system.has_one_page_cache &&
           (system.stamps != FileSystem::Stamps::writes || file.st_blocks * kBlockBytes >= file.st_size);
}

int try_lease(int fd, int kind) {
    f_owner_ex owner{};
    fcntl(fd, F_GETOWN_EX, &owner);
    if (owner.pid) return EAGAIN;  // It may hold a lease, ours or the program's, which this one would replace.
    if (fcntl(fd, F_SETLEASE, kind) < 0) return errno;
    fcntl(fd, F_SETLEASE, F_UNLCK);
    fcntl(fd, F_SETOWN_EX, &owner);  // the lease has replaced it
    return 0;
}

void mark_as_mapped(int fd) {
    f_owner_ex owner{};
    if (fcntl(fd, F_GETOWN_EX, &owner) == 0 && owner.pid == 0) fcntl(fd, F_SETOWN_EX, &kMark);
}

template <class Accepts>
UniqueFd OriginalFiles::find(const std::string& name, Accepts accepts) {
    if (!descriptors_) descriptors_ = descriptors_by_name(through_);
    for (auto [at, end] = descriptors_->equal_range(name); at != end; ++at) {
        if (!pidfd_) pidfd_ = open_pidfd(pid_.value);
        auto copy = get_descriptor(pidfd_.get(), through_, at->second);
        if (!copy || is_path_only(copy.get()) || access_mode(copy.get()) == O_WRONLY) continue;
        if (accepts(copy.get())) return copy;
    }
    return {};
}

UniqueFd OriginalFiles::behind(const MapsEntry& e, std::optional<int> access) {
    if (e.path.ends_with(" (deleted)")) return {};  // the kernel does not count every open file of a memfd
    return find(e.path, [&](int fd) {
        if (!is_mapped_there(fd, e) || fcntl(fd, F_GETLEASE) != F_UNLCK) return false;
        if (access ? access_mode(fd) != *access : !is_data_file(fd)) return false;
        if (is_marked_and_unlocked(fd)) return true;
        if (try_lease(fd, F_WRLCK) != 0) return false;  // only the sole open file of an inode gets one
        mark_as_mapped(fd);
        return true;
    });
}

UniqueFd OriginalFiles::readable(int path) {
    auto link = fmt::format("/proc/self/fd/{}", path);
    std::error_code unknown;
    auto is_original = [&](int fd) { return have_one_inode(path, fd) && is_marked_and_unlocked(fd); };
    auto original = find(std::filesystem::read_symlink(link, unknown), is_original);
    if (original) return original;
    UniqueFd again(open(link.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    if (again) keep_access_time(again.get());
    return again;
}

UniqueFd OriginalFiles::copy_if_same_file(int path, int fd) {
    return UniqueFd(have_one_inode(path, fd) ? fcntl(fd, F_DUPFD_CLOEXEC, 3) : -1);
}

}  // namespace omx
