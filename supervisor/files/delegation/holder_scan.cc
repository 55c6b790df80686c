#include "supervisor/files/delegation/holder_scan.h"

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/process/open_files/kept_files.h"

namespace omx {
namespace {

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
    auto unanswered = unanswered_questions();
    for (auto pid : all_processes()) {
        if (pid.value == getpid()) continue;
        auto descriptors = descriptors_unless_locked(HomeTid(pid.value));
        for (auto [at, end] = descriptors.equal_range(name); at != end; ++at) holders.push_back({pid, at->second});
    }
    paid_at_ = std::max(paid_at_, now) + kTimePerScanTime * (used_cpu_time() - before);
    if (name != link_of_descriptor(ours) || unanswered_questions() != unanswered) return std::nullopt;
    return holders;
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
