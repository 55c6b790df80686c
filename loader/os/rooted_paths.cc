#include "loader/os/rooted_paths.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>

#include <cerrno>

namespace omx {

UniqueFd open_in_root(int root, const std::string& path, int flags, uint64_t resolve) {
    open_how how{.flags = static_cast<uint64_t>(flags | O_CLOEXEC), .resolve = resolve | RESOLVE_IN_ROOT};
    // With these, EAGAIN is an answer that would not change.
    const bool must_not_wait = resolve & RESOLVE_CACHED || flags & O_NONBLOCK;
    for (;;) {
        UniqueFd file(static_cast<int>(syscall(SYS_openat2, root, path.c_str(), &how, sizeof how)));
        // The kernel refuses a ".." if any process has renamed or mounted something during the look-up.
        if (file || errno != EAGAIN || must_not_wait) return file;
    }
}

}  // namespace omx
