// Answers guests' calls about clocks, CPU time and CPU timers. It owns the CPU time of exited guests until their
// parents have waited for them. It calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <optional>
#include <unordered_map>

#include "remote/process/records/guest.h"

namespace omx {

constexpr std::string_view kTooManyTimedWaits = "too many of the job's threads on this node are in timed waits";

struct TimekeeperDeps {
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    GuestClocks& clocks_;
    GuestInjector& injector_;
};

class Timekeeper : TimekeeperDeps, GuestNames {
public:
    struct Hooks {
        std::function<bool(Thread&, user_regs_struct&)> sleep_broken_off;
    };

    Timekeeper(const TimekeeperDeps& deps, Hooks hooks) : TimekeeperDeps(deps), hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    // False if the table of deadlines is full. The thread is still held then.
    [[nodiscard]] bool begin_timed_call(Thread&);
    void timed_call_over(Thread&);
    void correct_time_left(Thread&, const CallArgs&);
    std::optional<int64_t> told_time(Thread&, uint32_t nr, const CallArgs&);
    void take_up_earlier_use(Process&);
    // For a question of HomeUsage. Nothing if it has to be forwarded.
    std::optional<int64_t> answer_usage(Thread&, uint32_t nr, const CallArgs&);
    // For any call that has succeeded at home.
    void on_home_answer(Thread&, const GuestCall&, int64_t result);
    const EndedUse& keep_use_of_ended(const Process&, const rusage&);
    void on_used(const UsedFrame&);
    void tell_use(Process&);
    // Of a thread that was frozen in a sleep which had begun at home. True: it has been resumed.
    bool resumes_sleep(Thread&);
    void note_timer_call(Thread&, uint32_t nr, const CallArgs&);
    std::optional<int64_t> cpu_timer_call(Thread&, uint32_t nr, const CallArgs&);
    void collect_cpu_timers(Process&, Image&);
    void take_up_cpu_timers(Process&, std::span<const CpuTimerState>);
    void forget_use_of_ended(HomePid pid) { ended_use_.erase(pid); }

private:
    void look_at_cpu_timers();
    std::optional<timespec> for_this_kernel(Thread&, clockid_t, const timespec&);
    uint64_t restoring_ns(const CpuClock&);
    std::optional<uint64_t> used_here(const CpuClock&);
    void add_cpu_time(Thread&, const GuestCall&, int64_t result);
    void add_to_clock(Thread&, const CallArgs&);
    void add_use_of_child(Process& parent, const EndedChild&);
    void keep_cpu_timer(Thread&, const CallArgs&);
    void start_cpu_timer(CpuTimer&, const itimerspec&, uint64_t now_ns, std::optional<uint64_t> since);
    int64_t interval_timer_call(Thread&, uint32_t nr, const CallArgs&);
    int64_t set_cpu_timer(Thread&, CpuTimer&, const CallArgs&, uint64_t now_ns);
    std::optional<uint64_t> look_at(Process&, int32_t id, CpuTimer&);

    Hooks hooks_;

    std::unordered_map<HomePid, EndedUse> ended_use_;  // Until they are waited for, or return.
    Alarm cpu_look_{loop_, [this] { look_at_cpu_timers(); }};
};

void note_sleep(GuestThread&, uint32_t nr, const CallArgs&);
// For a SIGXCPU from the node's kernel. It asks home to raise one if the guest's present limit calls for that.
SignalFrame soft_limit_claim(const GuestProcess&);
void note_futex_wait(GuestThread&);
void rest_of_sleep(const GuestThread&, ThreadState&);
void note_held_wait(GuestThread&);
void restoring_begins(GuestProcess&);
void restoring_ends(GuestProcess&);
void note_overrun(GuestProcess&, const siginfo_t& taken);

}  // namespace omx
