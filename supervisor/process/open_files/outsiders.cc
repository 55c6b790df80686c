#include "supervisor/process/open_files/outsiders.h"

#include <fcntl.h>
#include <unistd.h>

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "loader/dump/held_files.h"
#include "loader/dump/mapped_files.h"
#include "loader/dump/original_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {

bool has_descriptor_of(HomeTid tid, int fd) {
    struct stat ours;
    if (fstat(fd, &ours) < 0) return false;
    auto is_ours = [tid, ours, name = link_of_descriptor(fd)](auto& each) {
        if (ours.st_nlink > 0 ? each.first != name : !each.first.ends_with(" (deleted)")) return false;
        struct stat theirs;
        return cached_stat(fmt::format("/proc/{}/fd/{}", tid.value, each.second), theirs) &&
               theirs.st_ino == ours.st_ino && theirs.st_dev == ours.st_dev;
    };
    return find_unless_locked(tid, [=] { return std::ranges::any_of(descriptors_by_name(tid), is_ours); }).value_or(false);
}

// A process may fork and exit while the others are read, so new processes are searched too. On a busy machine there are
// always some, but a user of the file could hide only by forking and exiting in every round.
std::string find_other_user(int fd, const std::function<bool(HomePid)>& is_in_group) {
    constexpr int kMaxRounds = 8;
    struct stat file;
    if (fstat(fd, &file) < 0) return "a file that it maps shared cannot be examined";
    auto name = link_of_descriptor(fd);
    std::set<HomePid> seen{HomePid(getpid())};
    auto unanswered = unanswered_questions();
    for (int round = 0; round < kMaxRounds; round++) {
        auto known = seen.size();
        for (auto pid : all_processes()) {
            if (!seen.insert(pid).second) continue;
            bool is_member = is_in_group(pid);
            auto maps_it = [&](const MapsEntry& e) {
                bool is_remote = e.start - OMX_WINDOW_BASE < OMX_WINDOW_SPAN;
                bool is_candidate = e.shared && (e.inode == file.st_ino || e.path == name);
                return is_candidate && (!is_member || is_remote) && may_be_mapped_there(fd, e);
            };
            // Descriptors first: a process may map the file and then close it, but not the other way round.
            if ((!is_member && has_descriptor_of(HomeTid(pid.value), fd)) || std::ranges::any_of(maps_of(pid), maps_it))
                return fmt::format("process {} also uses a file that it maps shared", pid.value);
        }
        if (seen.size() == known) break;
    }
    return unanswered_questions() == unanswered ? "" : "a process that may use a file that it maps shared waits for a file server";
}

// The kernel gives a read lease only while no open file may write.
bool somebody_has_it_to_write(int fd) { return try_lease(fd, F_RDLCK) == EAGAIN; }

}  // namespace omx
