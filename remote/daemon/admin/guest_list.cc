#include "remote/daemon/admin/guest_list.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "remote/process/start/pid_namespace.h"

namespace omx {
namespace {

// That is its id in the worker's namespace, which lies right below ours.
int32_t pid_at_home(HomePid guest) {
    static const size_t level = TaskStatus(HomePid(getpid())).ids().size();
    auto ids = TaskStatus(guest).ids();
    return level < ids.size() ? ids[level] : 0;
}

}  // namespace

bool is_helper_of_worker(HomePid child) {
    return read_proc_file(fmt::format("/proc/{}/comm", child.value)) == "stub\n" &&
           (pid_at_home(child) <= kLastHelperId || TaskStatus(child).number("TracerPid") == 0);
}

std::vector<HomePid> guests_of(const HostedJob& job) {
    std::vector<HomePid> guests;
    for (auto worker : children_of(job.session)) std::ranges::copy(children_of(worker), std::back_inserter(guests));
    std::erase_if(guests, is_helper_of_worker);
    return guests;
}

GuestRow describe_guest(const HostedJob& job, HomePid guest) {
    TaskStat stat(read_proc_file(fmt::format("/proc/{}/stat", guest.value)));
    return {
        .pid = guest.value,
        .home_pid = pid_at_home(guest),
        .owner = job.visitor.text(),
        .program = std::string(TaskStatus(guest).name()),
        .command = job.command,
        .cpu_ms = (stat[TaskStat::user] + stat[TaskStat::system]) * 1000 / static_cast<uint64_t>(sysconf(_SC_CLK_TCK)),
        .resident_bytes = stat[TaskStat::resident] * static_cast<uint64_t>(sysconf(_SC_PAGESIZE))};
}

}  // namespace omx
