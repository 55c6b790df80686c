// CPU time that guests have used on this machine, as its kernel counts it. A program's CPU time is this and what its
// deputy has used at home; the worker adds the two where a guest asks (cpu_time.cc) or has set a timer (cpu_timers.cc).
#pragma once
#include "remote/base/home_usage.h"
#include "loader/image/cpu_timers.h"
#include "protocol/syscalls/guest_memory.h"
#include "protocol/syscalls/table.h"
#include <optional>
#include <sys/resource.h>
#include <sys/time.h>

namespace omx {

// What getrusage tells.
struct CpuUse {
    uint64_t user_us = 0, system_us = 0;
    int64_t max_rss_kib = 0, minor_faults = 0, major_faults = 0;
    void add(const CpuUse&);
    uint64_t total_us() const { return user_us + system_us; }
};
CpuUse cpu_use(const rusage&);
// These add to what a successful call has written at that address.
void add_to_rusage(GuestMemory&, uint64_t at, const CpuUse&);
void add_to_times(GuestMemory&, uint64_t at, const CpuUse& own, const CpuUse& children);

// The child whose end a successful wait4 or waitid has reported.
struct EndedChild {
    pid_t id = 0;                    // As the caller sees it.
    uint64_t usage_at = 0;
    bool is_reaped = false;
    static std::optional<EndedChild> of(uint64_t nr, const CallArgs&, int64_t result, GuestMemory&);
};

// Nanoseconds, less what making and restoring the process has cost; nullopt: it is gone.
std::optional<uint64_t> read_cpu_clock(const CpuClock&, uint64_t restoring_ns);

// How user and system time were told the last time: neither may go back, though only their sum is exact (the kernel
// itself does it so).
struct ToldCpuTime { uint64_t user_us = 0, system_us = 0; };
// `tid` 0: of the whole process.
CpuUse cpu_use(HomePid, HomeTid, uint64_t restoring_ns, ToldCpuTime&);

// What its parent will see of a process that is here no more.
struct EndedUse { CpuUse own, children; };

// What a process has used, as its parent will see it, and what it told.
struct CpuAccount {
    CpuUse earlier;                  // by itself, before it came home and left again
    CpuUse children;                 // that have been waited for, with theirs
    uint64_t restoring_ns = 0;       // not the program's own: stub, image
    uint64_t restoring_since = 0;
    ToldCpuTime told;
    uint64_t home_ns = 0;            // The process's clock at home when it last said so.
    HomeUsage at_home;
    uint32_t traps = 0;              // All calls that have reached the worker. It wraps around.
};

}  // namespace omx
