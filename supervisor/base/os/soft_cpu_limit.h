// Does what the kernel does at a soft limit of CPU time, for time that it has not counted.
#pragma once
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "protocol/base/types.h"
#include "protocol/wire/cpu_signals.h"

namespace omx {

// If the limit is reached, it moves on and SIGXCPU is sent. So the signal comes once a second.
inline void enforce_soft_cpu_limit(HomePid pid, rlim_t used_s) {
    rlimit seen{};
    if (prlimit(pid.value, RLIMIT_CPU, nullptr, &seen) < 0 || used_s < seen.rlim_cur) return;
    const rlimit next{.rlim_cur = std::min(used_s + 1, seen.rlim_max), .rlim_max = seen.rlim_max};
    rlimit replaced{};
    if (next.rlim_cur == seen.rlim_cur || prlimit(pid.value, RLIMIT_CPU, &next, &replaced) < 0) return;
    const bool has_just_changed = replaced.rlim_cur != seen.rlim_cur || replaced.rlim_max != seen.rlim_max;
    const auto signal = soft_limit_signal(0);
    if (has_just_changed)
        prlimit(pid.value, RLIMIT_CPU, &replaced, nullptr);
    else
        syscall(SYS_rt_sigqueueinfo, pid.value, SIGXCPU, &signal);
}

}  // namespace omx
