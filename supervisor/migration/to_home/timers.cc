// Timers of CPU time count where their process runs. The node keeps them while it is away
// (remote/forwarding/time/cpu_timers.cc), and at home they are not set then. The node gets the rest of RLIMIT_CPU as
// timers too. At home, CpuLimits enforces that limit.
#include <sys/syscall.h>
#include <sys/time.h>

#include <csignal>
#include <ctime>

#include "loader/image/cpu_timers.h"
#include "loader/os/task_status.h"
#include "supervisor/migration/to_home/cpu_limits.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {
using Ops = std::vector<SlotOp>;
using Kind = CpuTimerState::Kind;

// setitimer's has microseconds where timer_settime's has nanoseconds.
using Setting = itimerspec;
static_assert(sizeof(Setting) == sizeof(itimerval));
constexpr size_t kMostTimers = OMX_PAGE / 2 / sizeof(Setting) - 1;
constexpr uint64_t kNsPerSecond = 1'000'000'000;

uint64_t unit_of(const CpuTimerState& timer) { return timer.kind == Kind::interval ? 1000 : 1; }

// Takes the setting at `wanted`; the one before goes to `before`.
SlotOp set_op(const CpuTimerState& timer, uint64_t wanted, uint64_t before) {
    auto number = static_cast<uint64_t>(timer.number);
    if (timer.kind == Kind::interval) return op(SYS_setitimer, {number, wanted, before}, OMX_OP_MAY_FAIL);
    return op(SYS_timer_settime, {number, 0, wanted, before}, OMX_OP_MAY_FAIL);
}

ToldCall set_call(const CpuTimerState& timer, const Setting& setting) {
    ToldCall call{.op = set_op(timer, 0, 0), .pointer = timer.kind == Kind::interval ? 1u : 2u};
    std::memcpy(call.memory.emplace().data(), &setting, sizeof setting);
    return call;
}

Setting setting_of(const CpuTimerState& timer) {
    auto time = [unit = unit_of(timer)](uint64_t ns) {
        ns += unit - 1;                                            // what is left is never nothing
        return timespec{static_cast<time_t>(ns / kNsPerSecond), static_cast<long>(ns % kNsPerSecond / unit)};
    };
    return {time(timer.interval_ns), time(timer.left_ns)};
}
}  // namespace

// ---- the way out ----

// Of a process that stands still: all that it may have set.
Result<std::vector<CpuTimerState>> cpu_timers_of(const DeputyProcess& p) {
    auto process = ProcDir::open(p.pid);
    auto text = process ? process->read_text("timers") : std::unexpected(process.error());
    auto timers = OMX_VALUE(parse_cpu_timers(text.value_or(""), p.pid, p.threads.size(), p.ids.finder()));
    for (auto& timer : timers) {
        TaskStatus status(timer.thread.value ? timer.thread : HomeTid(p.pid.value));
        // Who sets a timer anew loses that (Linux 6.13). One that isn't blocked the deputy takes before.
        if (!timer.silent && (status.pending() & status.mask("SigBlk")) >> (timer.signal - 1) & 1)
            return fail("the signal of a timer of its CPU time is blocked, and pending");
    }
    for (int which : {ITIMER_VIRTUAL, ITIMER_PROF}) timers.push_back({.kind = Kind::interval, .number = which});
    if (timers.size() > kMostTimers) return fail(fmt::format("it has {} timers of its CPU time", timers.size() - 2));
    return timers;
}

// Stopped and asked in one call: else one might run out here, and there again.
std::vector<SlotOp> stop_cpu_timers(DeputyThread& lead) {
    std::array<Setting, 1 + kMostTimers> settings{};
    auto never = own_data(lead, settings.data(), sizeof settings);
    Ops ops;
    for (auto& timer : lead.process->departure->capture.image.cpu_timers)
        ops.push_back(set_op(timer, never, never + (ops.size() + 1) * sizeof(Setting)));
    lead.stops_timers = true;
    return ops;
}

// What was left of them, and of its limit.
void note_stopped_timers(DeputyThread& lead, Image& image) {
    auto at = own_place(lead);
    for (auto& timer : image.cpu_timers) {
        Setting was;
        std::memcpy(&was, in_slot(lead, at += sizeof was, sizeof was), sizeof was);
        auto ns = [unit = unit_of(timer)](const timespec& t) {
            return std::min(static_cast<uint64_t>(t.tv_sec), CpuTimerState::kMostNs / kNsPerSecond - 1) * kNsPerSecond +
                   static_cast<uint64_t>(t.tv_nsec) * unit;
        };
        timer.left_ns = ns(was.it_value), timer.interval_ns = ns(was.it_interval);
    }
    rlimit limit{};
    const auto used = time_against_limit(*lead.process);
    if (used && prlimit(lead.process->pid.value, RLIMIT_CPU, nullptr, &limit) == 0)
        add_limit_timers(image.cpu_timers, limit, static_cast<uint64_t>(used->count()));
}

// It stays at home after all. Its main thread sets them on its way out of the deputy's code.
void start_cpu_timers_again(DeputyThread& lead, Image& image) {
    for (auto& timer : std::exchange(image.cpu_timers, {})) {
        if (timer.kind == Kind::limit) continue;                   // the kernel's own has gone on
        if (timer.left_ns || timer.interval_ns) lead.told.waiting.push_back(set_call(timer, setting_of(timer)));
    }
}

// ---- the way home ----

void IncomingMigration::plan_cpu_timers(Process& p) {
    auto& h = *p.homecoming;
    auto& lead = *table_.thread(h.lead);
    for (auto timer : std::exchange(h.image->cpu_timers, {})) {
        if (timer.kind == Kind::limit) continue;
        h.work.push_back([&lead, &h, timer] {
            h.timers_set.push_back(timer);
            auto setting = setting_of(timer);
            return Ops{set_op(timer, own_data(lead, &setting, sizeof setting), 0)};
        });
    }
}

// It stays away after all.
void stop_cpu_timers_again(DeputyThread& lead, const Homecoming& h) {
    for (auto& timer : h.timers_set) lead.told.waiting.push_back(set_call(timer, {}));
}

}  // namespace omx
