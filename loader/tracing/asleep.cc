#include "loader/tracing/asleep.h"

#include <linux/futex.h>
#include <sched.h>
#include <sys/syscall.h>

#include <charconv>
#include <fstream>
#include <sstream>

#include "loader/os/on_cpu.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "protocol/base/time_units.h"

namespace omx {

using namespace std::chrono;

namespace {

// What the scheduler says of a task (/proc/PID/sched, kernel/sched/debug.c): the milliseconds of its clock at which it
// was last seen running, and how often it has given up its CPU by itself.
struct Scheduled {
    double last_ran = 0;
    double sleeps = 0;
};

std::optional<Scheduled> scheduled(const std::string& task) {
    Scheduled s;
    int found = 0;
    std::ifstream file("/proc/" + task + "/sched");
    for (std::string line; std::getline(file, line);) {
        auto into = line.starts_with("se.exec_start")           ? &s.last_ran
                    : line.starts_with("nr_voluntary_switches") ? &s.sleeps
                                                                : nullptr;
        auto at = line.find_last_of(' ') + 1;
        if (into) found += std::from_chars(line.data() + at, line.data() + line.size(), *into).ec == std::errc();
    }
    return found == 2 ? std::optional(s) : std::nullopt;
}

}  // namespace

std::optional<Asleep> time_asleep(HomeTid tid) {
    if (TaskStatus(tid).state() != 'S') return std::nullopt;
    auto then = scheduled(std::to_string(tid.value));
    // Each CPU has a scheduler's clock of its own, so two moments can only be compared if they are of one.
    OnCpu there(last_cpu(tid));
    if (!there) return std::nullopt;
    sched_yield();  // else our own moment may be as old as a tick
    auto now = scheduled("thread-self");
    if (!then || !now || now->last_ran < then->last_ran) return std::nullopt;
    auto since = duration<double, std::milli>(now->last_ran - then->last_ran);
    return Asleep{duration_cast<nanoseconds>(since), static_cast<uint64_t>(then->sleeps)};
}

// Its stop is one more.
bool was_still_asleep(HomeTid tid, const Asleep& then) {
    auto now = scheduled(std::to_string(tid.value));
    return now && static_cast<uint64_t>(now->sleeps) <= then.sleeps + 1;
}

std::optional<uint64_t> sleeps_of(HomeTid tid) {
    auto task = scheduled(std::to_string(tid.value));
    return task ? std::optional(static_cast<uint64_t>(task->sleeps)) : std::nullopt;
}

BlockedCall blocked_call(HomeTid tid) {
    std::istringstream text(read_unless_locked(tid, "syscall"));
    BlockedCall call;
    text >> call.nr >> std::hex;
    for (auto& argument : call.args) text >> argument;
    return text >> call.stack >> call.site ? call : BlockedCall{};
}

std::optional<nanoseconds> read_time_out(GuestMemory& memory, uint64_t at, seconds longest) {
    auto time = at ? read_at<timespec>(memory, at) : std::nullopt;
    if (!time || !is_valid_time(*time) || time->tv_sec > longest.count()) return std::nullopt;
    return nanoseconds(in_ns(*time));
}

bool is_relative_futex_wait(uint64_t nr, const std::array<uint64_t, 6>& args) {
    auto operation = static_cast<uint32_t>(args[1]) & ~uint32_t{FUTEX_PRIVATE_FLAG};
    return nr == SYS_futex && operation == FUTEX_WAIT && args[3] != 0;
}

}  // namespace omx
