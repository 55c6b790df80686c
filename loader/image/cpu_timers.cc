#include "loader/image/cpu_timers.h"
#include "loader/os/text_scan.h"
#include <algorithm>
#include <csignal>
#include <ctime>

namespace omx {
namespace {

// Bits of a clockid_t below zero: what it counts, whether of one thread; above them the complement of the number.
constexpr int32_t kCountsMask = 3, kOneThread = 4, kBehindDescriptor = 3;

// "ID: 0\nsignal: 10/0000000000000007\nnotify: signal/pid.123\nClockID: -6\n"
bool read_timer(TextScan& s, CpuTimerState& timer) {
    bool ok = s.skip("ID: ") && s.decimal(timer.number) && s.skip("\nsignal: ") && s.decimal(timer.signal) && s.skip('/') &&
              s.hex(timer.value) && s.skip("\nnotify: ");
    timer.silent = s.skip("none/");
    ok = ok && (timer.silent || s.skip("signal/") || s.skip("thread/"));
    bool to_thread = s.skip("tid.");
    pid_t to = 0;
    ok = ok && (to_thread || s.skip("pid.")) && s.decimal(to) && s.skip("\nClockID: ") && s.decimal(timer.clock) && s.skip('\n');
    if (to_thread) timer.thread = HomeTid(to);
    return ok;
}

}  // namespace

std::optional<CpuClock> cpu_clock(int32_t id, HomePid caller, HomeTid calling_thread, const TaskFinder& find) {
    if (id == CLOCK_PROCESS_CPUTIME_ID) return CpuClock{.pid = caller, .tid = HomeTid()};
    if (id == CLOCK_THREAD_CPUTIME_ID) return CpuClock{.pid = caller, .tid = calling_thread};
    if (id >= 0 || (id & kCountsMask) == kBehindDescriptor) return std::nullopt;
    int32_t number = ~(id >> 3);
    if (number && find) number = find(number).value;
    auto counts = static_cast<CpuClock::Counts>(id & kCountsMask);
    if (id & kOneThread) return CpuClock{caller, number ? HomeTid(number) : calling_thread, counts};
    return CpuClock{number ? HomePid(number) : caller, HomeTid(), counts};
}

int32_t id_of(const CpuClock& clock) {
    auto number = static_cast<uint32_t>(clock.tid.value ? clock.tid.value : clock.pid.value);
    return static_cast<int32_t>(~number << 3 | (clock.tid.value ? kOneThread : 0) | static_cast<uint32_t>(clock.counts));
}

Result<std::vector<CpuTimerState>> parse_timers(std::string_view text) {
    std::vector<CpuTimerState> timers;
    for (TextScan s(text); !s.rest().empty();)
        if (!read_timer(s, timers.emplace_back())) return fail("its list of timers can't be read");
    return timers;
}

Result<std::vector<CpuTimerState>> parse_cpu_timers(std::string_view text, HomePid pid, size_t threads, const TaskFinder& find) {
    // The clock is told as it was named. Who has said "this thread's" is not.
    constexpr HomeTid kWhoMadeIt(-1);
    std::vector<CpuTimerState> timers;
    auto all = OMX_VALUE(parse_timers(text));
    for (auto& timer : all) {
        auto clock = cpu_clock(timer.clock, pid, threads == 1 ? HomeTid(pid.value) : kWhoMadeIt, find);
        if (!clock) continue;
        if (clock->pid != pid) return fail("it has a timer of another process's CPU time");
        if (clock->tid == kWhoMadeIt) return fail("it has a timer of one thread's CPU time, and the kernel doesn't tell of which");
        timer.clock = id_of(*clock);
        timers.push_back(timer);
    }
    return timers;
}

void add_limit_timers(std::vector<CpuTimerState>& timers, const rlimit& limit, uint64_t used_ns) {
    constexpr uint64_t second = 1'000'000'000;
    auto add = [&](int signal, rlim_t seconds, uint64_t interval_ns) {
        auto raises_it = [&](auto& t) { return t.left_ns && t.kind == CpuTimerState::Kind::limit && t.number == signal; };
        if (seconds > CpuTimerState::kMostNs / second || std::ranges::any_of(timers, raises_it)) return;
        auto end_ns = seconds * second;
        timers.push_back({CpuTimerState::Kind::limit, signal, end_ns > used_ns ? end_ns - used_ns : 1, interval_ns});
    };
    if (limit.rlim_cur < limit.rlim_max) add(SIGXCPU, limit.rlim_cur, second);         // it comes again each second
    add(SIGKILL, limit.rlim_max, 0);
}

}  // namespace omx
