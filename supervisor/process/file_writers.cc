#include "supervisor/process/file_writers.h"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>

#include "loader/dump/original_files.h"
#include "supervisor/process/shared_files.h"

namespace omx {
namespace {

// A local file system that has extents keeps clean pages write-protected, and sets the times when one faults. tmpfs
// does neither. overlayfs passes this request on to the real file, which it does not do for sync_file_range.
bool asks_for_extents(int fd, uint32_t flags) {
    if (file_system_of(fd) == SQUASHFS_MAGIC) return true;  // Nobody writes to it.
    fiemap request{};
    request.fm_length = 1;
    request.fm_flags = flags;
    return SharedFiles::one_page_cache(fd) && ioctl(fd, FS_IOC_FIEMAP, &request) == 0;
}

}  // namespace

// On overlayfs a mapping holds the underlying file, so a lease misses it once its descriptor has been closed.
OtherWriters other_writers_of(int fd) {
    bool is_read_only = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY;
    int refusal = try_lease(fd, is_read_only ? F_RDLCK : F_WRLCK);
    if (refusal == EAGAIN) return OtherWriters::some;
    return refusal || file_system_of(fd) == OVERLAYFS_SUPER_MAGIC ? OtherWriters::unknown : OtherWriters::none;
}

bool stamps_new_mappings(int fd) { return asks_for_extents(fd, 0); }

bool make_stores_stamp(int fd) { return asks_for_extents(fd, FIEMAP_FLAG_SYNC); }

std::chrono::nanoseconds age_of_change(const struct stat& file) {
    using namespace std::chrono;
    return system_clock::now().time_since_epoch() - seconds(file.st_ctim.tv_sec) - nanoseconds(file.st_ctim.tv_nsec);
}

bool has_distinct_ctime(const struct stat& file) {
    return age_of_change(file) >= std::chrono::milliseconds(file.st_ctim.tv_nsec ? 20 : 2000);
}

bool will_show_changes(int fd, const struct stat& file) {
    if (!has_distinct_ctime(file)) return false;
    auto writers = other_writers_of(fd);
    if (writers != OtherWriters::unknown) return writers == OtherWriters::none && stamps_new_mappings(fd);
    // The age only saves time: such a file hardly has dirty pages, for which we would have to wait.
    return age_of_change(file) > std::chrono::minutes(1) && make_stores_stamp(fd);
}

bool have_same_state(const struct stat& one, const struct stat& other) {
    auto state = [](const struct stat& file) {
        return std::tuple(file.st_dev, file.st_ino, file.st_size, file.st_mtim.tv_sec, file.st_mtim.tv_nsec,
                          file.st_ctim.tv_sec, file.st_ctim.tv_nsec, file.st_atim.tv_sec, file.st_atim.tv_nsec);
    };
    return state(one) == state(other);
}

}  // namespace omx
