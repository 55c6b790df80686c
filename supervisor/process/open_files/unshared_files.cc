#include "supervisor/process/open_files/unshared_files.h"

#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/on_cpu.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"

namespace omx {
namespace {

// kcmp gives 0 for the same open file, 1 if ours sorts first, and 2 if theirs does.
long compare(int ours, FileHolder theirs) {
    return syscall(SYS_kcmp, getpid(), theirs.pid.value, KCMP_FILE, ours, theirs.fd);
}

// Pairs of a copy and a descriptor of that process which may have the same open file.
std::vector<std::pair<int, int>> matches(const std::vector<int>& sorted_copies, HomePid pid,
                                         const HolderScan::Descriptors& descriptors) {
    std::vector<std::pair<int, int>> found;
    for (const auto& [name, number] : descriptors) {
        if (!name.starts_with('/')) continue;
        const FileHolder theirs{pid, number};
        const auto at =
            std::ranges::partition_point(sorted_copies, [&](int ours) { return compare(ours, theirs) == 1; });
        if (at == sorted_copies.end()) continue;
        const auto order = compare(*at, theirs);
        if (order == 0) found.emplace_back(*at, number);
        if (order >= 0 || errno == EBADF || errno == ESRCH) continue;
        for (int ours : sorted_copies) found.emplace_back(ours, -1);
        break;
    }
    return found;
}

// A descriptor that has been sent is in no table until it is received. Nothing if the process has no Unix socket.
std::optional<uint64_t> descriptors_in_transit(HomePid pid, const HolderScan::Descriptors& descriptors) {
    std::optional<uint64_t> count;
    for (const auto& [name, number] : descriptors) {
        if (!name.starts_with("socket:")) continue;
        if (auto queued = field_number(DescriptorInfo(pid, number).text(), "scm_fds"))
            count = count.value_or(0) + *queued;
    }
    return count;
}

// A child that runs a setuid program is not traced.
void add_descendants(HomePid pid, std::set<HomePid>& all) {
    for (const auto child : children_of(pid))
        if (all.insert(child).second) add_descendants(child, all);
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

// One thread for each table of descriptors. Only tables other than the first thread's may be named twice.
std::vector<HomeTid> owners_of_tables(const std::map<HomeTid, uint64_t>& threads) {
    std::vector<HomeTid> owners;
    for (const auto& [tid, switches] : threads) {
        auto has_first_table = [tid = tid, first = threads.begin()->first] {
            return syscall(SYS_kcmp, first.value, tid.value, KCMP_FILES, 0, 0) == 0;
        };
        if (owners.empty() || !find_unless_locked(tid, has_first_table).value_or(false)) owners.push_back(tid);
    }
    return owners;
}

}  // namespace

// Of two descriptors of one open file, the search finds whichever is not noted here.
void UnsharedFiles::add(File file) {
    const FileHolder copy{HomePid(getpid()), file.copy.get()};
    const auto at =
        std::ranges::partition_point(files_, [&](const File& each) { return compare(each.copy.get(), copy) == 1; });
    if (at != files_.end() && compare(at->copy.get(), copy) != 2) return;
    member_of_group_.try_emplace(getpgid(file.holder.pid.value), file.holder.pid);
    holders_.insert(file.holder.pid);
    files_.insert(at, std::move(file));
}

std::vector<UnsharedFiles::File> UnsharedFiles::search() && {
    auto spoils = [this](HomePid pid, const HolderScan::Descriptors& descriptors) {
        return !rule_out(pid, descriptors) || (is_relative(pid) && !rule_out_at_rest(pid));
    };
    for (const auto holder : holders_) add_descendants(holder, descendants_);
    if (files_.empty() || !scan_.search(spoils)) return {};
    auto is_unchanged = [this](const auto& each) { return has_received_nothing(each.first, each.second); };
    if (!std::ranges::all_of(receivers_, is_unchanged)) return {};
    return std::move(files_);
}

// A process that may have inherited a holder's descriptors, or passed them down. Those that run a command under
// another user, such as sudo, only wait for it.
bool UnsharedFiles::is_relative(HomePid pid) const {
    if (holders_.contains(pid)) return false;  // Its calls wait for us, and none under way gets a descriptor.
    const TaskStatus status(pid);
    // A main thread that has ended shows no tracer.
    if (status.has_ended()) return status.number("Threads").value_or(1) > 1;
    if (status.pid("TracerPid").value == getpid() || is_in_job_(pid)) return true;
    if (descendants_.contains(pid)) return true;
    const auto holder = member_of_group_.find(getpgid(pid.value));
    if (holder == member_of_group_.end()) return false;
    return status.number("Uid") == getuid() || !std::ranges::count(ancestors_of(holder->second), pid);
}

// Open files are compared while their process is looked at, because that may close them after a fork.
bool UnsharedFiles::rule_out(HomePid pid, const HolderScan::Descriptors& descriptors) {
    if (descriptors.empty()) return true;
    std::vector<int> copies;
    copies.reserve(files_.size());
    for (const auto& file : files_) copies.push_back(file.copy.get());
    const auto found = find_unless_locked(HomeTid(pid.value), [=] { return matches(copies, pid, descriptors); });
    if (!found) return false;
    for (const auto& [copy, number] : *found)
        std::erase_if(files_, [&, copy = copy, number = number](const File& file) {
            return file.copy.get() == copy && (file.holder.pid != pid || file.holder.fd != number);
        });
    return !files_.empty() && descriptors_in_transit(pid, descriptors).value_or(0) == 0;
}

// A list of descriptors is complete only if its process has not run meanwhile, because dup2 can move one out of the
// reader's way. A thread may have a table of its own, and a non-dumpable or setuid process shows none.
bool UnsharedFiles::rule_out_at_rest(HomePid pid) {
    constexpr int kAttempts = 3;
    for (int attempt = 0; attempt < kAttempts; attempt++) {
        const auto cpu = cpu_to_take_from(pid);
        const auto began = std::chrono::steady_clock::now();
        const OnCpu here(cpu);
        scan_.charge(std::chrono::steady_clock::now() - began);
        const auto before = switches_at_rest(pid, here);
        if (!before) continue;
        bool can_receive = false;
        for (const auto tid : owners_of_tables(*before)) {
            const auto descriptors = descriptors_unless_locked(tid);
            if (descriptors.empty() || !rule_out(HomePid(tid.value), descriptors)) return false;
            can_receive |= descriptors_in_transit(HomePid(tid.value), descriptors).has_value();
        }
        if (switches_at_rest(pid, here) != before) continue;
        if (can_receive) receivers_[pid] = *before;
        return true;
    }
    return false;
}

// A relative that was listed later may have sent it the descriptor in between.
bool UnsharedFiles::has_received_nothing(HomePid pid, const Switches& listed) {
    auto has_empty_queues = [](HomeTid tid) {
        return descriptors_in_transit(HomePid(tid.value), descriptors_unless_locked(tid)).value_or(0) == 0;
    };
    return std::ranges::all_of(owners_of_tables(listed), has_empty_queues) &&
           switches_at_rest(pid, OnCpu(std::nullopt)) == listed;
}

}  // namespace omx
