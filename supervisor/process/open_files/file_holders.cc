#include "supervisor/process/open_files/file_holders.h"

#include <linux/kcmp.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "loader/os/on_cpu.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"
#include "loader/procfs/mapped_file_id.h"
#include "supervisor/process/parasite/slot.h"

namespace omx {
namespace {

std::chrono::nanoseconds used_cpu_time() {
    timespec used{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

// A descriptor that has been sent is in no table until it is received.
bool has_descriptors_in_transit(HomePid pid, const std::multimap<std::string, int>& descriptors) {
    return std::ranges::any_of(descriptors, [pid](const auto& each) {
        return each.first.starts_with("socket:") && DescriptorInfo(pid, each.second).number("scm_fds") > 0;
    });
}

bool is_shared_with(FileHolder holder, const std::string& name, HomePid pid,
                    const std::multimap<std::string, int>& descriptors) {
    const auto [first, end] = descriptors.equal_range(name);
    return std::any_of(first, end, [&](const auto& each) {
        const bool is_holder = pid == holder.pid && each.second == holder.fd;
        return !is_holder && may_be_same_open_file(holder, {pid, each.second});
    });
}

// A process that may have inherited the holder's descriptors, or passed them down. Those that run a command under
// another user, such as sudo, only wait for it.
bool is_relative(HomePid pid, HomePid holder) {
    const TaskStatus status(pid);
    if (pid == holder) return false;
    // A main thread that has ended shows no tracer.
    if (status.has_ended()) return status.number("Threads").value_or(1) > 1;
    if (status.pid("TracerPid").value == getpid()) return true;
    if (getpgid(pid.value) != getpgid(holder.value)) return false;
    return status.number("Uid") == getuid() || !std::ranges::count(ancestors_of(holder), pid);
}

// The CPU of a thread that runs. We would starve beside a realtime thread.
std::optional<size_t> cpu_to_take_from(HomePid pid) {
    for (const auto tid : tasks_of(pid)) {
        if (TaskStatus(tid).state() != 'R') continue;
        const int policy = sched_getscheduler(tid.value) & ~SCHED_RESET_ON_FORK;
        if (policy == SCHED_OTHER || policy == SCHED_BATCH || policy == SCHED_IDLE) return last_cpu(tid);
    }
    return std::nullopt;
}

// How often each live thread has left a CPU. Nothing if one of them may be on a CPU.
std::optional<std::map<HomeTid, uint64_t>> switches_at_rest(HomePid pid, const OnCpu& here) {
    std::map<HomeTid, uint64_t> switches;
    for (const auto tid : tasks_of(pid)) {
        const bool is_displaced = here.displaces(tid);
        const TaskStatus status(tid);
        if (status.state() == 'R' && !is_displaced) return std::nullopt;
        if (status.has_ended()) continue;
        switches[tid] = status.number("voluntary_ctxt_switches").value_or(0) +
                        status.number("nonvoluntary_ctxt_switches").value_or(0);
    }
    return switches;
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

// Each open file is compared while its process is looked at, because that may close it after a fork.
std::vector<int> HolderScan::unshared_descriptors(FileHolder wanted) {
    if (!is_affordable()) return {};
    auto unshared = descriptors_unless_locked(HomeTid(wanted.pid.value));
    std::erase_if(unshared, [](const auto& each) { return !each.first.starts_with('/'); });
    auto rules_out = [&](HomePid pid, const Descriptors& descriptors) {
        std::erase_if(unshared, [&](const auto& ours) {
            return is_shared_with({wanted.pid, ours.second}, ours.first, pid, descriptors);
        });
        auto is_wanted = [&](const auto& each) { return each.second == wanted.fd; };
        return std::ranges::none_of(unshared, is_wanted) || has_descriptors_in_transit(pid, descriptors);
    };
    auto spoils = [&](HomePid pid, const Descriptors& descriptors) {
        return rules_out(pid, descriptors) || (is_relative(pid, wanted.pid) && !search_at_rest(pid, rules_out));
    };
    if (!search(spoils)) return {};
    // A file that has been renamed meanwhile may have been missed in other processes.
    std::vector<int> numbers;
    for (const auto& [name, number] : descriptors_unless_locked(HomeTid(wanted.pid.value))) {
        const auto [first, end] = unshared.equal_range(name);
        if (std::find(first, end, Descriptors::value_type(name, number)) != end) numbers.push_back(number);
    }
    return numbers;
}

// A list of descriptors is complete only if its process has not run meanwhile, because dup2 can move one out of the
// reader's way. A thread may have a table of its own, and a non-dumpable or setuid process shows none.
bool HolderScan::search_at_rest(HomePid pid, const Visitor& spoils) {
    constexpr int kAttempts = 3;
    for (int attempt = 0; attempt < kAttempts; attempt++) {
        const auto cpu = cpu_to_take_from(pid);
        const auto began = std::chrono::steady_clock::now();
        const OnCpu here(cpu);
        charge(std::chrono::steady_clock::now() - began);
        const auto before = switches_at_rest(pid, here);
        if (!before) continue;
        for (const auto& [tid, switches] : *before) {
            const auto descriptors = descriptors_unless_locked(tid);
            if (descriptors.empty() || spoils(HomePid(tid.value), descriptors)) return false;
        }
        if (switches_at_rest(pid, here) == before) return true;
    }
    return false;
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
