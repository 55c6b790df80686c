#include "supervisor/base/counters/remote_cpu_time.h"

#include <sys/resource.h>
#include <sys/syscall.h>

#include <utility>

#include "protocol/base/time_units.h"
#include "remote/base/cpu_time.h"

namespace omx {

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
    CpuUse children{total.childrens_user_us, total.childrens_system_us};
    if (nr == SYS_times) {
        add_to_times(memory, args[0], {total.user_us, total.system_us}, children);
    } else if (nr == SYS_getrusage) {
        auto used = which == RUSAGE_THREAD ? of_thread(caller) : total;
        add_to_rusage(memory, args[1], which == RUSAGE_CHILDREN ? children : CpuUse{used.user_us, used.system_us});
    } else if (auto clock = cpu_clock(which, pid, caller, find); clock && (clock->tid.value || clock->pid == pid)) {
        auto used = clock->tid.value ? of_thread(clock->tid) : total;
        auto us = used.user_us + (clock->counts == CpuClock::Counts::user ? 0 : used.system_us);
        change_in<timespec>(memory, args[1], [&](timespec& time) {
            time = as_timespec(static_cast<uint64_t>(in_ns(time)) + us * 1000);
        });
    }
}

}  // namespace omx
