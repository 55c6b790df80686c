#include "remote/admin/guest_list.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "remote/families/base_stub.h"

namespace omx {
namespace {

// The last of its pids is that in the job's namespace.
int32_t pid_at_home(HomePid guest) {
    auto status = read_proc_file(fmt::format("/proc/{}/status", guest.value));
    auto line = status.find("\nNSpid:");
    if (line == std::string::npos) return 0;
    return static_cast<int32_t>(std::strtol(&status[status.rfind('\t', status.find('\n', line + 1))], nullptr, 10));
}

}  // namespace

std::vector<HomePid> guests_of(const HostedJob& job) {
    std::vector<HomePid> guests;
    for (auto worker : children_of(job.session)) std::ranges::copy(children_of(worker), std::back_inserter(guests));
    std::erase_if(guests, is_base_or_snapshot);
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
