#include "supervisor/process/open_files/file_writers.h"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "loader/dump/original_files.h"

namespace omx {
namespace {

// A local file system that has extents keeps clean pages write-protected, and sets the times when one faults. tmpfs
// does neither. overlayfs passes this request on to the real file, which it does not do for sync_file_range.
bool asks_for_extents(int fd, uint32_t flags) {
    auto stamps = file_system_of(fd).stamps;
    if (stamps == FileSystem::Stamps::immutable) return true;
    fiemap request{};
    request.fm_length = 1;
    request.fm_flags = flags;
    return stamps == FileSystem::Stamps::stores && ioctl(fd, FS_IOC_FIEMAP, &request) == 0;
}

// Whether the first store through any mapping that is made from now on changes the ctime.
bool stamps_new_mappings(int fd) { return asks_for_extents(fd, 0); }

// Such a file hardly has dirty pages, whose write-back we would have to wait for. This only saves time.
bool is_probably_clean(const struct stat& file) { return age_of_change(file) > std::chrono::minutes(1); }

}  // namespace

// On overlayfs a mapping holds the underlying file, so a lease misses it once its descriptor has been closed.
OtherWriters other_writers_of(int fd) {
    bool is_read_only = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY;
    int refusal = try_lease(fd, is_read_only ? F_RDLCK : F_WRLCK);
    if (refusal == EAGAIN) return OtherWriters::some;
    bool is_proof = !refusal && file_system_of(fd).leases == FileSystem::Leases::all_writers;
    return is_proof ? OtherWriters::none : OtherWriters::unknown;
}

bool somebody_has_it_to_write(int fd) { return try_lease(fd, F_RDLCK) == EAGAIN; }

bool make_stores_stamp(int fd) { return asks_for_extents(fd, FIEMAP_FLAG_SYNC); }

bool is_installed(std::string_view path, const struct stat& file) {
    constexpr std::array<std::string_view, 7> kPlaces{"/usr/", "/etc/", "/opt/", "/bin/", "/sbin/", "/lib/", "/lib64/"};
    return file.st_uid == 0 && !(file.st_mode & (S_IWGRP | S_IWOTH)) &&
           std::ranges::any_of(kPlaces, [&](auto place) { return path.starts_with(place); });
}

bool will_get_new_key(int fd, const struct stat& file) {
    using enum FileSystem::Stamps;
    auto system = file_system_of(fd);
    if (!system.has_ordinary_files() || !has_distinct_ctime(file, system)) return false;
    if (system.stamps == immutable || system.stamps == on_server) return true;
    auto writers = other_writers_of(fd);
    if (writers == OtherWriters::some) return false;
    if (writers == OtherWriters::none && system.stamps == stores) return true;
    bool is_systems = is_installed(link_of_descriptor(fd), file);
    if (is_systems && geteuid() != 0) return true;
    // An overlay's layer that has neither extents nor fine stamps is an image.
    if (!stamps_new_mappings(fd)) return is_systems || (system.stamps == stores && !file.st_ctim.tv_nsec);
    return (is_probably_clean(file) || (file.st_mode & S_IXUSR)) && make_stores_stamp(fd);
}

bool will_show_changes(int fd, const struct stat& file) {
    if (!has_distinct_ctime(file)) return false;
    auto writers = other_writers_of(fd);
    if (writers != OtherWriters::unknown) return writers == OtherWriters::none && stamps_new_mappings(fd);
    return is_probably_clean(file) && make_stores_stamp(fd);
}

bool have_same_state(const struct stat& one, const struct stat& other) {
    auto state = [](const struct stat& file) {
        return std::tuple(file.st_dev, file.st_ino, file.st_size, file.st_mtim.tv_sec, file.st_mtim.tv_nsec,
                          file.st_ctim.tv_sec, file.st_ctim.tv_nsec, file.st_atim.tv_sec, file.st_atim.tv_nsec);
    };
    return state(one) == state(other);
}

}  // namespace omx
