// Recognises the files of `omxsup mount`.
#pragma once
#include <linux/magic.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include "protocol/files/requests.h"

namespace omx {

// The handle by which the exporting node knows this open file. It is 0 for any other file.
inline uint64_t export_handle_of(int fd, const struct stat& facts) {
    struct statfs system{};
    uint64_t handle = 0;
    if (S_ISREG(facts.st_mode) && major(facts.st_dev) == 0 && fstatfs(fd, &system) == 0 &&
        system.f_type == FUSE_SUPER_MAGIC)
        ioctl(fd, files::kGetHandle, &handle);
    return handle;
}

// sendfile, splice and copy_file_range stop at the size that the kernel has last seen, and do not ask the mount.
inline void refresh_size(int fd) {
    struct stat facts{};
    fstat(fd, &facts);
}

}  // namespace omx
