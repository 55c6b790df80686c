#include "remote/base/cpu_time.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "loader/os/text_scan.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/time_units.h"
#include <algorithm>
#include <fmt/core.h>
#include <time.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <sys/wait.h>

namespace omx {
namespace {

int64_t max_rss_kib(HomePid pid) { return static_cast<int64_t>(TaskStatus(pid).number("VmHWM").value_or(0)); }

std::optional<uint64_t> read_thread_clock(const CpuClock& clock) {
    if (clock.counts != CpuClock::Counts::precise) {
        TaskStat stat(clock.pid, clock.tid);
        bool user_only = clock.counts == CpuClock::Counts::user;
        return (stat[TaskStat::user] + (user_only ? 0 : stat[TaskStat::system])) * us_per_tick() * 1000;
    }
    // Another process's thread has no clock for us; here is what the scheduler has counted for it.
    uint64_t ns = 0;
    if (!TextScan(first_line(fmt::format("/proc/{}/task/{}/schedstat", clock.pid.value, clock.tid.value))).decimal(ns)) return std::nullopt;
    return ns;
}

}  // namespace

void CpuUse::add(const CpuUse& other) {
    user_us += other.user_us, system_us += other.system_us;
    minor_faults += other.minor_faults, major_faults += other.major_faults;
    max_rss_kib = std::max(max_rss_kib, other.max_rss_kib);
}

CpuUse cpu_use(const rusage& r) {
    return {.user_us = in_us(r.ru_utime), .system_us = in_us(r.ru_stime), .max_rss_kib = r.ru_maxrss,
            .minor_faults = r.ru_minflt, .major_faults = r.ru_majflt};
}

void add_to_rusage(GuestMemory& memory, uint64_t at, const CpuUse& use) {
    change_in<rusage>(memory, at, [&](rusage& r) {
        r.ru_utime = as_timeval(in_us(r.ru_utime) + use.user_us);
        r.ru_stime = as_timeval(in_us(r.ru_stime) + use.system_us);
        r.ru_maxrss = std::max(r.ru_maxrss, use.max_rss_kib);
        r.ru_minflt += use.minor_faults;
        r.ru_majflt += use.major_faults;
    });
}

void add_to_times(GuestMemory& memory, uint64_t at, const CpuUse& own, const CpuUse& children) {
    change_in<tms>(memory, at, [&](tms& times) {
        times.tms_utime += static_cast<clock_t>(own.user_us / us_per_tick());
        times.tms_stime += static_cast<clock_t>(own.system_us / us_per_tick());
        times.tms_cutime += static_cast<clock_t>(children.user_us / us_per_tick());
        times.tms_cstime += static_cast<clock_t>(children.system_us / us_per_tick());
    });
}

std::optional<EndedChild> EndedChild::of(uint64_t nr, const CallArgs& args, int64_t result, GuestMemory& memory) {
    struct WaitInfo { int32_t signal, error, code, padding, pid; };      // The start of a siginfo_t.
    if (nr == SYS_wait4) {
        int status = read_at<int>(memory, args[1]).value_or(0);
        if (WIFEXITED(status) || WIFSIGNALED(status)) return EndedChild{static_cast<pid_t>(result), args[3], true};
    }
    auto info = nr == SYS_waitid ? read_at<WaitInfo>(memory, args[2]).value_or(WaitInfo()) : WaitInfo();
    if (info.code != CLD_EXITED && info.code != CLD_KILLED && info.code != CLD_DUMPED) return std::nullopt;
    return EndedChild{info.pid, args[4], !(args[3] & WNOWAIT)};
}

std::optional<uint64_t> read_cpu_clock(const CpuClock& clock, uint64_t restoring_ns) {
    uint64_t ns = 0;
    if (clock.tid.value) {
        auto read = read_thread_clock(clock);
        if (!read) return std::nullopt;
        ns = *read;
        if (clock.tid.value != clock.pid.value) return ns;             // only the leader has been restored
    } else {
        timespec t;
        if (clock_gettime(id_of(clock), &t) < 0) return std::nullopt;
        ns = static_cast<uint64_t>(in_ns(t));
    }
    return ns - std::min(ns, restoring_ns);
}

CpuUse cpu_use(HomePid pid, HomeTid tid, uint64_t restoring_ns, ToldCpuTime& told) {
    TaskStat stat(pid, tid);
    uint64_t total_us = read_cpu_clock({pid, tid}, restoring_ns).value_or(0) / 1000;
    uint64_t ticks = stat[TaskStat::user] + stat[TaskStat::system];
    uint64_t system_us = ticks ? total_us * stat[TaskStat::system] / ticks : 0;
    // As cputime_adjust() in the kernel does.
    if (told.user_us + told.system_us < total_us) {
        system_us = std::max(system_us, told.system_us);
        uint64_t user_us = std::max(total_us - std::min(system_us, total_us), told.user_us);
        told = {user_us, total_us - user_us};
    }
    return {.user_us = told.user_us, .system_us = told.system_us, .max_rss_kib = max_rss_kib(pid),
            .minor_faults = static_cast<int64_t>(stat[TaskStat::minor_faults]),
            .major_faults = static_cast<int64_t>(stat[TaskStat::major_faults])};
}

}  // namespace omx
