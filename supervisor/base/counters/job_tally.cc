#include "supervisor/base/counters/job_tally.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "protocol/base/clocks.h"

namespace omx {

std::optional<KnownProcess> KnownProcess::of(HomePid pid) {
    constexpr int kThreadsField = 20;
    auto text = read_unless_locked(HomeTid(pid.value), "stat");
    auto name_end = text.rfind(") ");
    if (name_end == std::string::npos) return std::nullopt;
    TaskStat stat(text);
    // A main thread that has exited before the others is a zombie too.
    if (std::string_view("ZX").contains(text[name_end + 2]) && stat[kThreadsField] <= 1) return std::nullopt;
    return KnownProcess{pid, stat[TaskStat::began]};
}

uint64_t ticks_since_boot() {
    return static_cast<uint64_t>(read_clock(CLOCK_BOOTTIME) /
                                 (std::chrono::nanoseconds(std::chrono::seconds(1)) / sysconf(_SC_CLK_TCK)));
}

uint64_t KnownProcess::age_ms() const {
    return (std::max(ticks_since_boot(), started) - started) * 1000 / static_cast<uint64_t>(sysconf(_SC_CLK_TCK));
}

std::vector<std::string> describe_losses(const std::vector<LostProcess>& losses, uint64_t count) {
    std::vector<std::string> lines;
    lines.reserve(losses.size() + 1);
    for (const auto& [pid, node, command] : losses)
        lines.push_back(fmt::format("process {} ({}) was lost on {}", pid.value, command, node));
    if (!losses.empty() && count > losses.size())
        lines.push_back(fmt::format("other lost processes: {}", count - losses.size()));
    return lines;
}

bool JobTally::add(const JobEvent& event) {
    using enum JobEvent::Kind;
    switch (event.kind) {
        case command_ended:
            // A later process of the job may get the command's pid.
            if (std::exchange(has_status_, true)) return false;
            return status_ = static_cast<int32_t>(event.value), true;
        case peak_memory:
            return std::exchange(peak_kib_, std::max(peak_kib_, event.value)) < event.value;
        case recovered:
            return recovered_++, true;
        case cancelled:
            return !std::exchange(is_cancelled_, true);
        case killed:
            is_cancelled_ = true;
            return !std::exchange(is_killed_, true);
        case saved:
            is_killed_ = true;
            return !std::exchange(is_saved_, true);
        case untraced:
            is_partial_ = true;
            return remember(untraced_, event.process);
        case detached:
            return remember(detached_, event.process);
    }
    return false;
}

void JobTally::add_loss(const LostProcess& process) {
    lost_++;
    if (losses_.size() < kMaxLosses) losses_.push_back(process);
}

bool JobTally::remember(std::vector<KnownProcess>& list, const KnownProcess& process) {
    constexpr size_t kLeastSweep = 64;
    if (std::ranges::count(list, process)) return false;
    if (untraced_.size() + detached_.size() >= std::max(next_sweep_, kLeastSweep)) {
        for (auto* each : {&untraced_, &detached_}) std::erase_if(*each, [](auto& old) { return !old.is_alive(); });
        next_sweep_ = 2 * (untraced_.size() + detached_.size());
    }
    if (list.size() < kMaxProcesses) list.push_back(process);
    return true;
}

}  // namespace omx
