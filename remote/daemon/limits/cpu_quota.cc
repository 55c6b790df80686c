#include "remote/daemon/limits/cpu_quota.h"

#include <sstream>

#include "loader/os/cpu_usage.h"

namespace omx {
namespace {

// No quota is "max" in one hierarchy, and -1 in the other.
std::optional<float> quota_in(const std::filesystem::path& cgroup, bool is_unified) {
    std::istringstream text(is_unified ? read_proc_file(cgroup / "cpu.max")
                                       : read_proc_file(cgroup / "cpu.cfs_quota_us") +
                                             read_proc_file(cgroup / "cpu.cfs_period_us"));
    float quota = 0, period = 0;
    return text >> quota >> period && quota > 0 && period > 0 ? std::optional(quota / period) : std::nullopt;
}

}  // namespace

std::optional<CpuQuota> CpuQuota::find(const std::vector<OwnCgroup>& groups) {
    std::optional<CpuQuota> tightest;
    for (const auto& group : groups) {
        if (!group.is_unified && !group.controllers.contains("cpu")) continue;
        for (auto cgroup = group.directory; cgroup.has_relative_path(); cgroup = cgroup.parent_path())
            if (auto cpus = quota_in(cgroup, group.is_unified); cpus && (!tightest || *cpus < tightest->cpus))
                tightest = {*cpus, cgroup};
    }
    return tightest;
}

std::vector<HomePid> CpuQuota::processes() const {
    std::vector<HomePid> pids;
    std::error_code vanished;
    for (std::filesystem::recursive_directory_iterator entry(cgroup, vanished), end; !vanished && entry != end;
         entry.increment(vanished)) {
        if (entry->path().filename() != "cgroup.procs") continue;
        std::istringstream list(read_proc_file(entry->path()));
        for (pid_t pid = 0; list >> pid;) pids.emplace_back(pid);
    }
    return pids;
}

}  // namespace omx
