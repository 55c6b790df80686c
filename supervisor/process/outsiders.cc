#include "supervisor/process/outsiders.h"

#include <fcntl.h>
#include <unistd.h>

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>

#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"
#include "loader/os/task_status.h"

namespace omx {

namespace {
// The kernel gives a write lease only to the sole open file of an inode, so nobody else has a mapping of it either. A file
// without a name is opened by handing descriptors on, which makes no other open file.
bool nobody_else_has_it_open(int fd) {
    struct stat st;
    return fstat(fd, &st) == 0 && st.st_nlink > 0 && try_lease(fd, F_WRLCK) == 0;
}
}  // namespace

std::string somebody_else_has(int fd, const std::byte* ours, const std::function<bool(HomePid)>& left) {
    if (nobody_else_has_it_open(fd)) return {};
    // As maps name it: not every file system's device is stat's.
    auto at = reinterpret_cast<uint64_t>(ours);
    auto mine = maps_of(HomeTid(getpid()));
    auto file = std::ranges::find_if(mine, [&](auto& e) { return e.start <= at && at < e.end; });
    auto all = all_processes();
    if (file == mine.end() || all.empty()) return "who else has a file mapped shared can't be found out";
    for (auto pid : all) {
        if (pid.value == getpid() || left(pid)) continue;
        for (auto& e : maps_of(pid))
            if (e.shared && e.inode == file->inode && e.dev_major == file->dev_major && e.dev_minor == file->dev_minor)
                return fmt::format("a file that process {} has mapped shared, too, can't be on two machines at once",
                                   pid.value);
    }
    return {};
}

// The kernel gives a read lease only while no open file may write.
bool somebody_has_it_to_write(int fd) { return try_lease(fd, F_RDLCK) == EAGAIN; }

}  // namespace omx
