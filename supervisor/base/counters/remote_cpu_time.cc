#include "supervisor/base/counters/remote_cpu_time.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <unistd.h>

#include <utility>

#include "loader/image/cpu_timers.h"
#include "remote/base/cpu_time.h"

namespace omx {

namespace {
constexpr uint64_t kSecondUs = 1'000'000, kNsPerSecond = 1'000'000'000;

void add_to_clock(GuestMemory& memory, uint64_t address, uint64_t us) {
    change_in<timespec>(memory, address, [&](timespec& time) {
        auto ns = static_cast<uint64_t>(time.tv_nsec) + us % kSecondUs * 1000;
        time.tv_sec += static_cast<time_t>(us / kSecondUs + ns / kNsPerSecond);
        time.tv_nsec = static_cast<long>(ns % kNsPerSecond);
    });
}

void add_to_usage(GuestMemory& memory, uint64_t address, uint64_t user_us, uint64_t system_us) {
    change_in<rusage>(memory, address,
                      [&](rusage& usage) { add_to(usage, {.user_us = user_us, .system_us = system_us}); });
}

void add_to_times(GuestMemory& memory, uint64_t address, const CpuTimeUsed& used) {
    auto ticks = [tick_us = kSecondUs / static_cast<uint64_t>(sysconf(_SC_CLK_TCK))](uint64_t us) {
        return static_cast<clock_t>(us / tick_us);
    };
    change_in<tms>(memory, address, [&](tms& times) {
        times.tms_utime += ticks(used.user_us), times.tms_stime += ticks(used.system_us);
        times.tms_cutime += ticks(used.childrens_user_us), times.tms_cstime += ticks(used.childrens_system_us);
    });
}
}  // namespace

bool reads_cpu_time(uint64_t nr, const CallArgs& args) {
    if (nr == SYS_clock_gettime) return cpu_clock(static_cast<int32_t>(args[0]), HomePid(1), HomeTid(1)).has_value();
    return nr == SYS_getrusage || nr == SYS_times;
}

RemoteCpuTime::RemoteCpuTime(HomePid pid, const PastExec& past) : total_(past.total) {
    if (total_) threads_[HomeTid(pid.value)] = past.thread;
}

// The main thread has the process's id, so its report is the one before the total.
void RemoteCpuTime::report(HomePid pid, HomeTid about, const CpuTimeUsed& used) {
    if (about.value != pid.value)
        reported_threads_[about] = used;
    else if (auto earlier = std::exchange(reported_total_, used))
        reported_threads_[about] = *earlier;
}

void RemoteCpuTime::commit() {
    if (reported_total_) total_ = std::exchange(reported_total_, std::nullopt);
    for (auto& [tid, stay] : std::exchange(reported_threads_, {})) {
        threads_[tid].user_us += stay.user_us;
        threads_[tid].system_us += stay.system_us;
    }
}

void RemoteCpuTime::commit_at_exec(HomePid pid, const CpuTimeUsed& total) {
    // A node that had no guest of the process yet reports nothing.
    if (total.user_us + total.system_us == 0) return roll_back();
    report(pid, HomeTid(pid.value), total);
    commit();
}

std::vector<UsedFrame> RemoteCpuTime::as_reports(HomePid pid) const {
    std::vector<UsedFrame> reports;
    if (!total_) return reports;
    for (auto& [tid, used] : threads_) reports.push_back({HomePid(tid.value), used});
    reports.push_back({pid, *total_});
    return reports;
}

void RemoteCpuTime::add_to_answer(HomePid pid, HomeTid caller, uint64_t nr, const CallArgs& args, GuestMemory& memory,
                                  Clocks clocks, const TaskFinder& find) const {
    auto total = clocks == Clocks::all ? total_.value_or(CpuTimeUsed{}) : CpuTimeUsed{};
    auto which = static_cast<int32_t>(args[0]);
    if (nr == SYS_times) {
        add_to_times(memory, args[0], total);
    } else if (nr == SYS_getrusage && which == RUSAGE_CHILDREN) {
        add_to_usage(memory, args[1], total.childrens_user_us, total.childrens_system_us);
    } else if (nr == SYS_getrusage) {
        auto used = which == RUSAGE_THREAD ? of_thread(caller) : total;
        add_to_usage(memory, args[1], used.user_us, used.system_us);
    } else if (auto clock = cpu_clock(which, pid, caller, find); clock && (clock->tid.value || clock->pid == pid)) {
        auto used = clock->tid.value ? of_thread(clock->tid) : total;
        add_to_clock(memory, args[1], used.user_us + (clock->counts == CpuClock::Counts::user ? 0 : used.system_us));
    }
}

}  // namespace omx
