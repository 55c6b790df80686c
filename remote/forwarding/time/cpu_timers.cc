// Timers on CPU clocks. The kernel offers none that another process may set for a thread, and one that a guest would
// set itself would signal it past home, where sigwait, signalfd and pending sets are. So the worker reads the clocks:
// n threads can't use more than n seconds in one, so that it need not look again before what is left of a timer,
// divided by n, has passed. When a timer has run out home raises the signal, in the deputy.
#include <sys/syscall.h>
#include <sys/time.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "protocol/base/masks.h"
#include "protocol/base/time_units.h"
#include "remote/forwarding/time/timekeeper.h"

namespace omx {
namespace {

constexpr uint64_t kTimerSecondNs = 1'000'000'000;
constexpr uint64_t kSoonestNs = 1'000'000, kLatestIdleNs = 20'000'000;
constexpr int kMaxOverrun = std::numeric_limits<int>::max();

uint64_t saturated_ns(const timespec& t) {
    constexpr uint64_t most = std::numeric_limits<int64_t>::max();
    auto seconds = static_cast<uint64_t>(t.tv_sec);
    return seconds >= most / kTimerSecondNs ? most : seconds * kTimerSecondNs + static_cast<uint64_t>(t.tv_nsec);
}

itimerval to_itimerval(const itimerspec& t) {                       // what is left is never nothing
    auto timeval_of = [](const timespec& s) { return as_timeval((saturated_ns(s) + 999) / 1000); };
    return {timeval_of(t.it_interval), timeval_of(t.it_value)};
}
itimerspec to_itimerspec(const itimerval& t) {
    // Too many microseconds are too many nanoseconds.
    auto timespec_of = [](const timeval& v) {
        bool valid = v.tv_usec >= 0 && v.tv_usec < 1'000'000;
        return timespec{v.tv_sec, valid ? v.tv_usec * 1000 : -1};
    };
    return {timespec_of(t.it_interval), timespec_of(t.it_value)};
}

itimerspec time_left(const CpuTimer& timer, uint64_t now_ns) {
    uint64_t left = !timer.expires_ns ? 0 : *timer.expires_ns > now_ns ? *timer.expires_ns - now_ns : 1;
    return {as_timespec(timer.interval_ns), as_timespec(left)};
}

// SI_TIMER's own fields have no names in siginfo_t for all of them.
siginfo_t timer_signal(int32_t id, const CpuTimer& timer) {
    siginfo_t info{};
    info.si_signo = timer.notify.sigev_signo;
    info.si_code = SI_TIMER;
    info.si_timerid = id;
    info.si_overrun = timer.overrun;
    info.si_value = timer.notify.sigev_value;
    return info;
}

}  // namespace

// The kernel has moved its limit on by a second.
SignalFrame soft_limit_claim(const GuestProcess& p) {
    rlimit limit{};
    prlimit(p.pid.value, RLIMIT_CPU, nullptr, &limit);
    const bool is_set = limit.rlim_cur > 0 && limit.rlim_cur != RLIM_INFINITY;
    return {p.pid, HomeTid(), soft_limit_signal(is_set ? static_cast<int>(limit.rlim_cur - 1) : 0)};
}

// The limit's timer counts the time on all machines, so it is ahead of this kernel. Its value is the soft limit that it
// stands for. The kernel's limit follows, because children inherit it and the next node gets it.
static SignalFrame pass_soft_limit(const GuestProcess& p, CpuTimer& timer, uint64_t used_ns) {
    auto& reached = timer.notify.sigev_value.sival_int;
    reached = std::max(reached + timer.overrun, static_cast<int>(used_ns / kTimerSecondNs));  // It may have been overdue.
    const SignalFrame claim{p.pid, HomeTid(), soft_limit_signal(reached++)};
    rlimit limit{};
    if (prlimit(p.pid.value, RLIMIT_CPU, nullptr, &limit) < 0) return claim;
    limit.rlim_cur = std::clamp(static_cast<rlim_t>(reached), limit.rlim_cur, limit.rlim_max);
    prlimit(p.pid.value, RLIMIT_CPU, &limit, nullptr);
    return claim;
}

namespace {
// Or on its way, with its timers.
bool is_home(const GuestProcess& p) { return p.homing && p.homing->state.phase() >= MigrationPhase::mapping; }

CpuTimer& interval_timer_of(GuestProcess& p, int32_t which) {
    bool of_user = which == ITIMER_VIRTUAL;
    auto& timer = p.cpu_timers[interval_timer(which)];
    timer.clock = {p.pid, HomeTid(), of_user ? CpuClock::Counts::user : CpuClock::Counts::user_and_system};
    timer.notify.sigev_notify = SIGEV_SIGNAL;
    timer.notify.sigev_signo = of_user ? SIGVTALRM : SIGPROF;
    return timer;
}

CpuTimer& limit_timer_of(GuestProcess& p, int32_t signal) {
    auto& timer = p.cpu_timers[limit_timer(signal)];
    timer.clock = {p.pid, HomeTid()};
    timer.notify.sigev_notify = SIGEV_SIGNAL, timer.notify.sigev_signo = signal;
    rlimit limit{};
    prlimit(p.pid.value, RLIMIT_CPU, nullptr, &limit);
    timer.notify.sigev_value.sival_int = static_cast<int>(std::min<rlim_t>(limit.rlim_cur, kMaxOverrun / 2));
    return timer;
}
}  // namespace

// Home has made it: from now on it is looked after here, if what it measures is here.
void Timekeeper::keep_cpu_timer(Thread& t, const CallArgs& args) {
    auto& p = *t.process;
    int32_t id = 0;
    auto clock = guests_.clock_meant_by(t, static_cast<int32_t>(args[0]));
    if (!clock || !guests_.process(clock->pid) || !read_object(p.memory, args[2], id)) return;
    CpuTimer timer{.clock = *clock, .notify = {}, .thread = HomeTid()};
    timer.notify.sigev_notify = SIGEV_SIGNAL;
    timer.notify.sigev_signo = SIGALRM;
    timer.notify.sigev_value.sival_int = id;
    if (args[1] && !read_object(p.memory, args[1], timer.notify)) return;
    if (timer.notify.sigev_notify & SIGEV_THREAD_ID) timer.thread = guests_.meant_by(p, timer.notify._sigev_un._tid);
    p.cpu_timers.insert_or_assign(id, timer);
}

// A timer's signals that come faster than they are taken merge, some at home and some here (on_signal): what the last one
// that was taken has stood for is what its timer says. One that the guest has waited for was taken at home; so is one that
// it reads from a signalfd, whose signals are blocked.
void note_overrun(GuestProcess& p, const siginfo_t& taken) {
    auto it = taken.si_code == SI_TIMER ? p.overruns.find(taken.si_timerid) : p.overruns.end();
    if (it != p.overruns.end()) it->second = taken.si_overrun;
}

void Timekeeper::note_timer_call(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    siginfo_t taken{};
    int32_t id = 0;
    switch (nr) {
        case SYS_timer_create:
            if (read_object(p.memory, args[2], id)) p.overruns[id].reset();
            return keep_cpu_timer(t, args);
        case SYS_timer_settime:
            id = static_cast<int32_t>(args[0]);
            p.overruns[id].reset();
            if (args[1] & TIMER_ABSTIME) p.timers_until.insert(id);
            else p.timers_until.erase(id);
            return;
        case SYS_timer_delete:
            p.timers_until.erase(static_cast<int32_t>(args[0]));
            p.overruns.erase(static_cast<int32_t>(args[0]));
            p.cpu_timers.erase(static_cast<int32_t>(args[0]));
            return;
        case SYS_rt_sigtimedwait:
            if (!args[1] || !read_object(p.memory, args[1], taken)) break;
            note_overrun(p, taken);
            as_the_kernels(taken);
            write_object(p.memory, args[1], taken);
            return;
        default: break;
    }
    for (auto& [timer, overrun] : p.overruns) overrun.reset();
}

// timer_settime and the like, of timers that are kept here. nullopt: it isn't.
std::optional<int64_t> Timekeeper::cpu_timer_call(Thread& t, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_getitimer || nr == SYS_setitimer) return interval_timer_call(t, nr, args);
    auto& timers = t.process->cpu_timers;
    auto known = t.process->overruns.find(static_cast<int32_t>(args[0]));
    if (nr == SYS_timer_getoverrun && known != t.process->overruns.end() && known->second) return *known->second;
    auto it = timers.find(static_cast<int32_t>(args[0]));
    if (it == timers.end()) return std::nullopt;
    auto& timer = it->second;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    auto now_ns = read_cpu_clock(timer.clock, restoring_ns(timer.clock)).value_or(0);
    switch (nr) {
        case SYS_timer_settime: return set_cpu_timer(t, timer, args, now_ns);
        case SYS_timer_gettime: return write_object(memory, args[1], time_left(timer, now_ns)) ? 0 : -EFAULT;
        case SYS_timer_getoverrun: return timer.overrun;
        default: return std::nullopt;
    }
}

int64_t Timekeeper::set_cpu_timer(Thread& t, CpuTimer& timer, const CallArgs& args, uint64_t now_ns) {
    auto& p = *t.process;
    itimerspec wanted{};
    if (!args[2]) return -EINVAL;
    if (!read_object(p.memory, args[2], wanted)) return -EFAULT;
    if (!is_valid_time(wanted.it_value) || !is_valid_time(wanted.it_interval)) return -EINVAL;
    auto before = time_left(timer, now_ns);
    note_timer_call(t, SYS_timer_settime, args);
    // On the clock that the guest reads, of which home has used its part.
    auto whose = timer.clock.tid.value ? guests_.thread(timer.clock.tid) : nullptr;
    uint64_t home = timer.clock.tid.value ? (whose ? whose->home_cpu_ns : 0) : p.cpu.home_ns + p.cpu.earlier.total_us() * 1000;
    start_cpu_timer(timer, wanted, now_ns, args[1] & TIMER_ABSTIME ? std::optional(home) : std::nullopt);
    return !args[3] || write_object(p.memory, args[3], before) ? 0 : -EFAULT;
}

// `since`: the wanted moment is one of the guest's clock, which shows that much more than ours.
void Timekeeper::start_cpu_timer(CpuTimer& timer, const itimerspec& wanted, uint64_t now_ns, std::optional<uint64_t> since) {
    uint64_t value = saturated_ns(wanted.it_value);
    timer.expires_ns.reset();
    timer.interval_ns = saturated_ns(wanted.it_interval);
    timer.overrun = 0, timer.idle_looks = 0, timer.seen_ns = now_ns;
    if (!value) return;
    timer.expires_ns = since ? value - std::min(value, *since) : now_ns + value;
    look_at_cpu_timers();
}

// setitimer and getitimer of ITIMER_VIRTUAL or ITIMER_PROF.
int64_t Timekeeper::interval_timer_call(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    p.memory.through(t.tid);
    auto& timer = interval_timer_of(p, static_cast<int32_t>(args[0]));
    auto now_ns = read_cpu_clock(timer.clock, restoring_ns(timer.clock)).value_or(0);
    auto before = to_itimerval(time_left(timer, now_ns));
    if (nr == SYS_getitimer) return write_object(p.memory, args[1], before) ? 0 : -EFAULT;
    itimerval wanted{};                                            // without an address: never, as of old
    if (args[1] && !read_object(p.memory, args[1], wanted)) return -EFAULT;
    auto when = to_itimerspec(wanted);
    if (!is_valid_time(when.it_value) || !is_valid_time(when.it_interval)) return -EINVAL;
    start_cpu_timer(timer, when, now_ns, std::nullopt);
    return !args[2] || write_object(p.memory, args[2], before) ? 0 : -EFAULT;
}

// How long until the timer may have run out; nullopt: not before it is set again.
std::optional<uint64_t> Timekeeper::look_at(Process& p, int32_t id, CpuTimer& timer) {
    if (!timer.expires_ns || is_home(p)) return std::nullopt;
    auto now = read_cpu_clock(timer.clock, restoring_ns(timer.clock));
    if (!now) {                                                    // who used the time has ended
        timer.expires_ns.reset();
        return std::nullopt;
    }
    timer.idle_looks = *now == timer.seen_ns ? timer.idle_looks + 1 : 0;
    timer.seen_ns = *now;
    if (*now >= *timer.expires_ns) {
        uint64_t missed = timer.interval_ns ? (*now - *timer.expires_ns) / timer.interval_ns : 0;
        timer.overrun = static_cast<int>(std::min<uint64_t>(missed, kMaxOverrun));
        if (id == limit_timer(SIGXCPU))
            link_.send(FrameType::raise, 0, pass_soft_limit(p, timer, *now + p.cpu.home_ns + p.cpu.earlier.total_us() * 1000));
        else if (timer.notify.sigev_notify != SIGEV_NONE)
            link_.send(FrameType::raise, 0, SignalFrame{p.pid, timer.thread, timer_signal(id, timer)});
        if (timer.interval_ns) *timer.expires_ns += (missed + 1) * timer.interval_ns;
        else timer.expires_ns.reset();
        if (!timer.expires_ns) return std::nullopt;
    }
    auto owner = guests_.process(timer.clock.pid);
    uint64_t threads = timer.clock.tid.value || !owner ? 1 : owner->threads.size();
    threads = std::clamp<uint64_t>(threads, 1, std::max(1u, std::thread::hardware_concurrency()));
    uint64_t idle = std::min(kSoonestNs << std::min(timer.idle_looks, 10u), kLatestIdleNs);
    return std::max({(*timer.expires_ns - *now) / threads, idle, kSoonestNs});
}

// With what is left of them, and of a limit, which counts from another beginning at home.
void Timekeeper::collect_cpu_timers(Process& p, Image& image) {
    using Kind = CpuTimerState::Kind;
    for (auto& [id, timer] : p.cpu_timers) {
        auto left = saturated_ns(time_left(timer, read_cpu_clock(timer.clock, restoring_ns(timer.clock)).value_or(0)).it_value);
        auto& how = timer.notify;
        auto [kind, number] = id >= 0                              ? std::pair(Kind::posix, id)
                              : id == limit_timer(how.sigev_signo) ? std::pair(Kind::limit, how.sigev_signo)
                                                                   : std::pair(Kind::interval, interval_timer(id));
        image.cpu_timers.push_back({kind, number, std::min(left, CpuTimerState::kMostNs),
                                    std::min(timer.interval_ns, CpuTimerState::kMostNs), id_of(timer.clock), how.sigev_signo,
                                    reinterpret_cast<uint64_t>(how.sigev_value.sival_ptr), timer.thread, how.sigev_notify == SIGEV_NONE});
    }
    rlimit limit{};
    auto used = read_cpu_clock({p.pid, HomeTid()}, 0);
    if (used && prlimit(p.pid.value, RLIMIT_CPU, nullptr, &limit) == 0) add_limit_timers(image.cpu_timers, limit, *used);
}

// Of a process that has arrived, with all its threads.
void Timekeeper::take_up_cpu_timers(Process& p, std::span<const CpuTimerState> timers) {
    for (auto& its : timers) {
        using Kind = CpuTimerState::Kind;
        bool posix = its.kind == Kind::posix;
        if (!posix && !its.left_ns && !its.interval_ns) continue;
        auto& timer = posix                     ? p.cpu_timers[its.number]
                      : its.kind == Kind::limit ? limit_timer_of(p, its.number)
                                                : interval_timer_of(p, its.number);
        if (posix) {
            timer.clock = *cpu_clock(its.clock, p.pid, HomeTid(p.pid.value));
            timer.notify.sigev_notify = its.silent ? SIGEV_NONE : SIGEV_SIGNAL, timer.notify.sigev_signo = its.signal;
            timer.notify.sigev_value.sival_ptr = reinterpret_cast<void*>(its.value);
            timer.thread = its.thread;
            p.overruns[its.number].reset();
        }
        auto now_ns = read_cpu_clock(timer.clock, restoring_ns(timer.clock)).value_or(0);
        start_cpu_timer(timer, {as_timespec(its.interval_ns), as_timespec(its.left_ns)}, now_ns, std::nullopt);
    }
}

void Timekeeper::look_at_cpu_timers() {
    uint64_t next = UINT64_MAX;
    for (auto& [pid, p] : guests_.processes())
        for (auto& [id, timer] : p->cpu_timers)
            if (auto left = look_at(*p, id, timer)) next = std::min(next, *left);
    if (next == UINT64_MAX) return;
    cpu_look_.ring_in(std::chrono::nanoseconds(next));
}

}  // namespace omx
