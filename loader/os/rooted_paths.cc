#include "loader/os/rooted_paths.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>

#include <cerrno>

namespace omx {

UniqueFd open_in_root(int root, const std::string& path, int flags, uint64_t resolve) {
    open_how how{.flags = static_cast<uint64_t>(flags | O_CLOEXEC), .resolve = resolve | RESOLVE_IN_ROOT};
    // The kernel refuses a ".." with EAGAIN if any process has renamed or mounted something during the look-up. A file
    // server may give that error for ever.
    for (int tries_left = resolve & RESOLVE_CACHED ? 1 : 100;;) {
        UniqueFd file(static_cast<int>(syscall(SYS_openat2, root, path.c_str(), &how, sizeof how)));
        if (file || errno != EAGAIN || --tries_left == 0) return file;
    }
}

}  // namespace omx
