#include "supervisor/migration/to_home/cpu_limits.h"

#include <sys/resource.h>

#include <algorithm>
#include <csignal>

#include "loader/image/cpu_timers.h"
#include "protocol/base/time_units.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/base/os/soft_cpu_limit.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

// Nothing announces a new limit, so the pause is never longer than a limit's unit.
constexpr std::chrono::nanoseconds kShortestLimitPause = std::chrono::milliseconds(20),
                                   kLongestLimitPause = std::chrono::seconds(1);

// Returns the pause until the next look. The process can reach its limit no sooner than with all its threads running.
std::chrono::nanoseconds enforce_cpu_limit(const DeputyProcess& p) {
    rlimit limit{};
    if (prlimit(p.pid.value, RLIMIT_CPU, nullptr, &limit) < 0 || limit.rlim_cur == RLIM_INFINITY)
        return kLongestLimitPause;
    const auto used = time_against_limit(p);
    if (!used || p.threads.empty()) return kLongestLimitPause;
    const auto used_s = static_cast<rlim_t>(std::chrono::floor<std::chrono::seconds>(*used).count());
    if (used_s >= limit.rlim_max)
        kill(p.pid.value, SIGKILL);
    else
        enforce_soft_cpu_limit(p.pid, used_s);
    const std::chrono::seconds next(std::clamp<rlim_t>(limit.rlim_cur, used_s + 1, used_s + 1 + p.threads.size()));
    return std::clamp((next - *used) / std::ssize(p.threads), kShortestLimitPause, kLongestLimitPause);
}

}  // namespace

std::optional<std::chrono::nanoseconds> time_against_limit(const DeputyProcess& p) {
    timespec at_home{};
    if (clock_gettime(id_of({.pid = p.pid, .tid = HomeTid()}), &at_home) < 0) return std::nullopt;
    // The total of a restored job includes its time before the save, but its limits begin again.
    const auto remote = job_clocks().time_namespace ? CpuTimeUsed() : p.remote_cpu.total().value_or(CpuTimeUsed());
    const std::chrono::microseconds on_nodes(remote.user_us + remote.system_us);
    return std::chrono::nanoseconds(in_ns(at_home)) + on_nodes;
}

void CpuLimits::look_soon() {
    if (!looks_soon_) looks_soon_ = alarm_.ring_in(kShortestLimitPause);
}

void CpuLimits::look() {
    looks_soon_ = false;
    std::optional<std::chrono::nanoseconds> pause;
    for (const auto& [pid, p] : table_.processes()) {
        // Its time on the node is committed only at the end of its migration.
        if (p->state.is_remote() || (!p->remote_cpu.total() && !p->homecoming)) continue;
        const auto its = p->departure ? kLongestLimitPause : enforce_cpu_limit(*p);
        pause = std::min(pause.value_or(its), its);
    }
    if (pause) alarm_.ring_in(*pause);
}

}  // namespace omx
