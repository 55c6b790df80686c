#include "supervisor/links/control/job_processes.h"

#include <algorithm>
#include <csignal>
#include <map>

#include "loader/os/task_status.h"
#include "protocol/base/pidfd.h"
#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

UniqueFd pidfd_of(const KnownProcess& process) {
    auto pidfd = open_pidfd(process.pid.value);
    return pidfd && process.is_alive() ? std::move(pidfd) : UniqueFd();
}

}  // namespace

void JobProcesses::add_unless_spared(const KnownProcess& process) {
    if (!detached_.contains(key_of(process))) add(process);
}

std::vector<KnownProcess> JobProcesses::alive() {
    // The kernel's lists of children can skip one while others exit, so this goes by the parents.
    std::multimap<HomePid, KnownProcess> children;
    std::vector<std::pair<HomePid, KnownProcess>> known;
    // A supervisor is the child of a job's process if that is a subreaper. It ends by itself after its own job.
    auto supervisors = find_supervisors();
    for (auto pid : all_processes()) {
        auto process = KnownProcess::of(pid);
        if (!process || std::ranges::binary_search(supervisors, pid.value)) continue;
        auto parent = parent_of(pid);
        if (members_.contains(key_of(*process))) known.emplace_back(parent, *process);
        if (members_.contains(key_of(*process)) || !detached_.contains(key_of(*process)))
            children.emplace(parent, *process);
    }
    std::set<HomePid> has_place;
    std::vector<KnownProcess> all;
    std::ranges::stable_sort(known, {}, [](auto& each) { return each.second.started; });
    std::set<HomePid> known_pids;
    for (const auto& [parent, process] : known) known_pids.insert(process.pid);
    for (const auto& [parent, root] : known) {
        if (known_pids.contains(parent) || !has_place.insert(root.pid).second) continue;
        all.push_back(root);
        for (size_t i = all.size() - 1; i < all.size(); i++)
            for (auto [child, end] = children.equal_range(all[i].pid); child != end; ++child)
                if (child->second.started >= all[i].started && has_place.insert(child->second.pid).second)
                    all.push_back(child->second);
    }
    // One that a younger subreaper has adopted is left.
    for (const auto& [parent, process] : known)
        if (has_place.insert(process.pid).second) all.push_back(process);
    members_.clear();
    for (const auto& process : all) members_.insert(key_of(process));
    std::erase_if(all, [](const KnownProcess& process) { return process.pid.value == getpid(); });
    return all;
}

int signal_process(const KnownProcess& process, int signal) {
    auto pidfd = pidfd_of(process);
    bool is_done = !pidfd || send_signal(pidfd.get(), signal) || errno == ESRCH;
    return is_done ? 0 : errno;
}

int signal_to_end(const KnownProcess& process, int signal) {
    const int error = signal_process(process, signal);
    if (signal != SIGKILL && std::tolower(TaskStatus(process.pid).state()) == 't') signal_process(process, SIGCONT);
    return error;
}

void await_end(const KnownProcess& process, double deadline) {
    await_exit(pidfd_of(process).get(),
               Deadline(std::chrono::ceil<Deadline::duration>(std::chrono::duration<double>(deadline))));
}

}  // namespace omx
