// The timers of a process at home that count CPU time, as /proc/PID/timers names them (proc_pid_timers(5)), and the numbers of the
// clocks that they go by.
#pragma once
#include "loader/image/image.h"
#include <functional>
#include <optional>
#include <sys/resource.h>

namespace omx {

// A CPU clock as a clockid_t names it: of a process (tid 0) or of one thread.
struct CpuClock {
    HomePid pid;                     // 0 if a thread is named: whose it is has to be found out
    HomeTid tid;
    enum class Counts : uint8_t { user_and_system, user, precise } counts = Counts::precise;
};
// The task that a process means by an id, which may be that of a pid namespace of its own.
using TaskFinder = std::function<HomeTid(pid_t)>;
// nullopt: it is no CPU clock.
std::optional<CpuClock> cpu_clock(int32_t id, HomePid caller, HomeTid calling_thread, const TaskFinder& = {});
// The number that means it whoever asks.
int32_t id_of(const CpuClock&);

// All that timer_create has made, whatever their clocks.
Result<std::vector<CpuTimerState>> parse_timers(std::string_view text);
// Those that timer_create has made, as if none were set: what is left of them only the process can ask. Fails with the reason why
// a node couldn't keep one. `threads`: how many it has.
Result<std::vector<CpuTimerState>> parse_cpu_timers(std::string_view text, HomePid, size_t threads, const TaskFinder& = {});

// Adds what a limit of CPU time still allows a process that has used so much: each kernel counts from zero. Not where a timer
// raises its signal already, as that of an earlier move does, which knows better.
void add_limit_timers(std::vector<CpuTimerState>&, const rlimit&, uint64_t used_ns);

}  // namespace omx
