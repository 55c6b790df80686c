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

}  // namespace omx
