#include "supervisor/delegation/holder_scan.h"

#include <linux/kcmp.h>
#include <sys/syscall.h>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "supervisor/process/kept_files.h"

namespace omx {
namespace {

// A shell opens the file of `filter <input` itself, and keeps it while it waits.
std::vector<HomePid> waiting_ancestors(HomePid child) {
    std::vector<HomePid> all;
    for (;; child = all.back()) {
        HomePid parent(static_cast<pid_t>(TaskStatus(child).number("PPid").value_or(0)));
        auto text = [&](const char* name) {
            return read_proc_file(fmt::format("/proc/{0}/task/{0}/{1}", parent.value, name));
        };
        bool waits = text("wchan") == "do_wait" || text("syscall").starts_with(fmt::format("{} ", SYS_wait4));
        if (!waits || text("children") != fmt::format("{} ", child.value) || tasks_of(parent).size() != 1) return all;
        all.push_back(parent);
    }
}

std::chrono::nanoseconds used_cpu_time() {
    timespec used{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

}  // namespace

std::optional<std::vector<FileHolder>> HolderScan::holders_of(int ours) {
    constexpr int kTimePerScanTime = 50;
    constexpr std::chrono::seconds kAdvance{5};
    auto now = std::chrono::steady_clock::now();
    if (paid_at_ > now + kAdvance) return std::nullopt;
    auto before = used_cpu_time();
    auto name = link_of_descriptor(ours);
    std::vector<FileHolder> holders;
    for (auto pid : all_processes()) {
        if (pid.value == getpid()) continue;
        auto descriptors = descriptors_by_name(HomeTid(pid.value));
        for (auto [at, end] = descriptors.equal_range(name); at != end; ++at) holders.push_back({pid, at->second});
    }
    paid_at_ = std::max(paid_at_, now) + kTimePerScanTime * (used_cpu_time() - before);
    if (name != link_of_descriptor(ours)) return std::nullopt;
    return holders;
}

bool HolderScan::is_exclusive(FileHolder holder, int ours) {
    auto others = holders_of(ours);
    if (!others || !std::erase_if(*others, [&](auto& each) { return each.pid == holder.pid && each.fd == holder.fd; }))
        return false;
    std::erase_if(
        *others, [&](auto& each) { return syscall(SYS_kcmp, getpid(), each.pid.value, KCMP_FILE, ours, each.fd) > 0; });
    if (others->empty()) return true;
    auto waiting = waiting_ancestors(holder.pid);
    return std::ranges::all_of(*others, [&](auto& each) { return std::ranges::count(waiting, each.pid) > 0; });
}

bool is_in_epoll(HomePid pid, uint64_t inode) {
    auto descriptors = descriptors_by_name(HomeTid(pid.value));
    auto [first, end] = descriptors.equal_range("anon_inode:[eventpoll]");
    return std::any_of(first, end, [&](auto& each) {
        return read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid.value, each.second))
            .contains(fmt::format(" ino:{:x} ", inode));
    });
}

}  // namespace omx
