#include "supervisor/cluster/start_gate.h"

#include <algorithm>

#include "loader/os/scheduling.h"
#include "loader/os/task_status.h"
#include "protocol/base/monotonic.h"

namespace omx {
namespace {

// The running tasks may be waiting for a held one, so one is let through after this time in any case.
constexpr double kLongestHoldS = 3;

}  // namespace

// The running tasks count with their whole size, although they may have taken most of it already.
bool has_memory_for_task(const MemoryStatus& memory, float cpus, float busy, TaskSize size) {
    constexpr float kReserve = 0.1F, kUnknownPerCpu = 2;
    float spare = static_cast<float>(memory.available) - kReserve * static_cast<float>(memory.total);
    if (spare < size.bytes) return false;
    if (busy < cpus) return true;
    return (busy + 1) * size.bytes < spare && (size.is_known || busy < kUnknownPerCpu * cpus);
}

bool StartGate::holds(HomePid pid, const std::function<float()>& busy, TaskSize size) {
    constexpr float kNegligibleBytes = 4 << 20;
    static const auto kCpus =
        static_cast<float>(std::max<size_t>(1, scheduling_of({}).value_or(Scheduling()).cpus.size()));
    bool is_retried = retried_ == pid;
    if ((is_retried && is_forced_) || (size.is_known && size.bytes < kNegligibleBytes)) return false;
    if ((held_.empty() || is_retried) && has_memory_for_task(memory_status(pid), kCpus, busy(), size)) return false;
    if (held_.empty() && !is_retried) admitted_at_ = monotonic_seconds();
    is_retried ? held_.push_front(pid) : held_.push_back(pid);
    if (!next_look_.is_set()) next_look_.ring_in(pause_);
    return true;
}

void StartGate::wake() {
    if (!held_.empty()) next_look_.ring_in(pause_ = std::chrono::milliseconds(1));
}

void StartGate::look() {
    constexpr std::chrono::milliseconds kLongestPause{100};
    pause_ = std::min(2 * pause_, kLongestPause);
    release_signalled();
    while (!held_.empty()) {
        auto pid = held_.front();
        held_.pop_front();
        is_forced_ = monotonic_seconds() - admitted_at_ > kLongestHoldS;
        retried_ = pid;
        retry_(pid);
        retried_.reset();
        if (!held_.empty() && held_.front() == pid) break;
        admitted_at_ = monotonic_seconds();
        pause_ = std::chrono::milliseconds(1);
    }
    if (!held_.empty()) next_look_.ring_in(pause_);
}

// A stopped process takes no signal.
void StartGate::release_signalled() {
    constexpr double kSignalLookS = 0.5;
    if (monotonic_seconds() < next_signal_look_) return;
    next_signal_look_ = monotonic_seconds() + kSignalLookS;
    for (auto pid : std::deque(held_)) {
        TaskStatus status(pid);
        if (!(status.pending() & ~status.mask("SigBlk"))) continue;
        forget(pid);
        retried_ = pid, is_forced_ = true;
        retry_(pid);
    }
    retried_.reset();
}

}  // namespace omx
