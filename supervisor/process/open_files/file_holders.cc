#include "supervisor/process/open_files/file_holders.h"

#include <linux/kcmp.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/procfs/mapped_file_id.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {
namespace {

std::chrono::nanoseconds used_cpu_time() {
    timespec used{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

}  // namespace

bool may_be_same_open_file(FileHolder one, FileHolder other) {
    auto compare = [one, other] {
        auto order = syscall(SYS_kcmp, one.pid.value, other.pid.value, KCMP_FILE, one.fd, other.fd);
        return order == 0 || (order < 0 && errno != EBADF && errno != ESRCH) ? "same" : "other";
    };
    return ask_unless_locked(HomeTid(other.pid.value), compare) != "other";
}

bool has_descriptor_of(HomeTid tid, int fd) {
    struct stat ours{};
    if (fstat(fd, &ours) < 0) return false;
    auto is_ours = [tid, ours, name = link_of_descriptor(fd)](const auto& each) {
        if (ours.st_nlink > 0 ? each.first != name : !each.first.ends_with(" (deleted)")) return false;
        return cached_id_of(tid, each.second) == FileId{ours.st_dev, ours.st_ino};
    };
    auto has_it = [=] { return std::ranges::any_of(descriptors_by_name(tid), is_ours); };
    return find_unless_locked(tid, has_it).value_or(false);
}

// The name differs under another link or root, and the inode number on some overlays.
bool is_mapped_by_others(int file, HomePid owner) {
    struct stat facts{};
    if (fstat(file, &facts) < 0) return true;
    const auto line_end = fmt::format(" {}\n", link_of_descriptor(file)), inode = fmt::format(" {} ", facts.st_ino);
    auto maps_it = [&](HomePid pid) {
        const auto maps = pid == owner ? "" : read_unless_locked(HomeTid(pid.value), "maps");
        return maps.contains(line_end) || maps.contains(inode);
    };
    return search_holders(maps_it) != HolderSearch::none;
}

std::string find_other_user(int fd, const std::function<bool(HomePid)>& is_in_group) {
    struct stat file{};
    if (fstat(fd, &file) < 0) return "a file that it maps shared cannot be examined";
    const auto name = link_of_descriptor(fd);
    HomePid last;
    const auto outcome = search_holders([&](HomePid pid) {
        if (pid.value == getpid()) return false;
        last = pid;
        const bool is_member = is_in_group(pid);
        auto maps_it = [&](const MapsEntry& mapping) {
            const bool is_remote = mapping.start - OMX_WINDOW_BASE < OMX_WINDOW_SPAN;
            const bool is_candidate = mapping.shared && (mapping.inode == file.st_ino || mapping.path == name);
            return is_candidate && (!is_member || is_remote) && may_be_mapped_there(fd, mapping);
        };
        // Descriptors come first, because a process may map the file and then close it, but not the other way round.
        return (!is_member && has_descriptor_of(HomeTid(pid.value), fd)) || std::ranges::any_of(maps_of(pid), maps_it);
    });
    if (outcome == HolderSearch::found)
        return fmt::format("process {} also uses a file that it maps shared", last.value);
    return outcome == HolderSearch::none ? ""
                                         : "a process that may use a file that it maps shared waits for a file server";
}

std::optional<std::vector<FileHolder>> HolderScan::holders_of(int ours) {
    const auto name = link_of_descriptor(ours);
    std::vector<FileHolder> holders;
    auto collect = [&](HomePid pid, const Descriptors& descriptors) {
        for (auto [at, end] = descriptors.equal_range(name); at != end; ++at) holders.push_back({pid, at->second});
        return false;
    };
    if (!search(collect) || name != link_of_descriptor(ours)) return std::nullopt;
    return holders;
}

bool HolderScan::search(const Visitor& spoils) {
    if (!is_affordable()) return false;
    const auto before = used_cpu_time();
    const auto outcome = search_holders([&](HomePid pid) {
        return pid.value != getpid() && spoils(pid, descriptors_unless_locked(HomeTid(pid.value)));
    });
    charge(used_cpu_time() - before);
    return outcome == HolderSearch::none;
}

bool HolderScan::is_affordable() const {
    constexpr std::chrono::seconds kAdvance{5};
    return paid_at_ <= std::chrono::steady_clock::now() + kAdvance;
}

void HolderScan::charge(std::chrono::nanoseconds cost) {
    constexpr int kTimePerScanTime = 50;
    paid_at_ = std::max(paid_at_, std::chrono::steady_clock::now()) + kTimePerScanTime * cost;
}

}  // namespace omx
