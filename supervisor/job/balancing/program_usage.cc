#include "supervisor/job/balancing/program_usage.h"

#include <sys/stat.h>

#include <ranges>

#include "loader/dump/held_files.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/time_units.h"
#include "protocol/base/words.h"
#include "supervisor/process/records/deputies.h"
#include "supervisor/process/records/program_traits.h"

namespace omx {
std::string program_key(HomePid pid, const std::string& path) {
    constexpr size_t kMaxWordBytes = 256;
    if (!is_interpreter(path)) return path;
    auto words = split(read_unless_locked(HomeTid(pid.value), "cmdline"), '\0');
    for (auto& word : words | std::views::drop(1)) {
        if (word.starts_with('-') && !word.starts_with("--file=")) continue;
        word.resize(std::min(word.size(), kMaxWordBytes));
        // Keys are saved, and a script on the command line may hold a password.
        bool is_script = word.find_first_of(" \t\n(;") != std::string::npos;
        // The workers of a pool are told their descriptors that way.
        if (is_script) std::erase_if(word, [](char letter) { return letter >= '0' && letter <= '9'; });
        return fmt::format("{} {}", path, is_script ? fmt::format("#{:016x}", std::hash<std::string>()(word)) : word);
    }
    return path;
}

uint64_t shape_of_arguments(HomePid pid) {
    std::string shape;
    for (const auto& word : split(read_unless_locked(HomeTid(pid.value), "cmdline"), '\0'))
        shape += word.find_first_of("0123456789./") == std::string::npos ? word + " " : "* ";
    return std::hash<std::string>()(shape);
}

StagePipes pipes_of(HomePid pid) {
    auto pipe_at = [pid](int fd) -> uint64_t {
        constexpr std::string_view kPipe = "pipe:[";
        auto name = read_link_unless_locked(HomeTid(pid.value), fmt::format("fd/{}", fd));
        return name.starts_with(kPipe) ? std::strtoull(name.c_str() + kPipe.size(), nullptr, 10) : 0;
    };
    return {pipe_at(STDIN_FILENO), pipe_at(STDOUT_FILENO)};
}

// An inherited pipe, such as the output of all tasks of xargs, makes no process a stage.
StagePipes stage_pipes_of(HomePid pid, HomePid parent) {
    auto pipes = parent.value ? pipes_of(pid) : StagePipes();
    if (!pipes.input && !pipes.output) return pipes;
    auto inherited = pipes_of(parent);
    return {pipes.input == inherited.input ? 0 : pipes.input, pipes.output == inherited.output ? 0 : pipes.output};
}

bool is_system_tool(const std::string& path) {
    return (path.starts_with("/usr/bin/") || path.starts_with("/bin/")) &&
           (path.ends_with("sh") || !is_interpreter(path));
}

IoCounters IoCounters::of(HomePid pid) {
    auto text = read_unless_locked(HomeTid(pid.value), "io");
    auto field = [&](std::string_view name) { return static_cast<double>(field_number(text, name).value_or(0)); };
    return {field("syscr"), field("syscw"), field("rchar") + field("wchar")};
}

double round_trips_for(HomePid pid, double reads, double writes) {
    constexpr double kFew = 100, kServedShare = 1.0 / 64;
    if (reads + writes < kFew) return reads + writes;
    bool reads_wait = false, writes_wait = false;
    for (const auto& [name, fd] : descriptors_unless_locked(HomeTid(pid.value))) {
        bool is_device = name.starts_with("/dev/") && !name.starts_with("/dev/shm/") &&
                         !name.starts_with("/dev/pts/") && name != "/dev/null";
        struct stat link{};
        if ((name.starts_with('/') && !is_device) ||
            lstat(fmt::format("/proc/{}/fd/{}", pid.value, fd).c_str(), &link) < 0)
            continue;
        reads_wait |= (link.st_mode & S_IRUSR) != 0;
        writes_wait |= (link.st_mode & S_IWUSR) && !name.starts_with("pipe:");
    }
    return reads * (reads_wait ? 1 : kServedShare) + writes * (writes_wait ? 1 : kServedShare);
}

double calls_in(double system_s, double cpu_s, double faults) {
    constexpr double kFaultS = 3e-6, kUsualShare = 0.25, kCallS = 5e-6;
    return (system_s - faults * kFaultS - cpu_s * kUsualShare) / kCallS;
}

float cpu_seconds_at_home(HomePid pid) {
    clockid_t clock{};
    return clock_getcpuclockid(pid.value, &clock) == 0 ? static_cast<float>(as_seconds(read_clock(clock))) : 0;
}

float cpu_seconds_of(const DeputyProcess& p) {
    return cpu_seconds_at_home(p.pid) + static_cast<float>(p.used.user_us + p.used.system_us) / 1e6F;
}

float anonymous_bytes(HomePid pid) { return static_cast<float>(TaskStatus(pid).number("RssAnon").value_or(0) << 10); }

float migration_cost_s(HomePid pid) {
    // Its pages are compared with a sibling's on the node at about this rate.
    constexpr float kFixedS = 0.02F, kComparedBytesPerS = 1e9F;
    return kFixedS + anonymous_bytes(pid) / kComparedBytesPerS;
}

ProgramRun run_at_home(HomePid pid, float cpu_s) {
    constexpr int kChildrensFaults = 11, kChildrensSystem = 17;
    TaskStat stat(pid);
    auto io = IoCounters::of(pid);
    // One tick may be chance, and would stand for thousands of calls.
    double system_s = ticks_in_seconds(stat[TaskStat::system] + stat[kChildrensSystem]) - ticks_in_seconds(1);
    auto faults = static_cast<double>(stat[TaskStat::minor_faults] + stat[kChildrensFaults]);
    // Tasks share the pages of mapped files, which the kernel counts as available.
    TaskStatus status(pid);
    auto peak_kib = status.number("VmHWM").value_or(0);
    peak_kib -= std::min(peak_kib, status.number("RssFile").value_or(0));
    return {.cpu_s = cpu_s,
            .calls = static_cast<float>(
                std::max(round_trips_for(pid, io.reads, io.writes), calls_in(system_s, cpu_s, faults))),
            .bytes = static_cast<float>(io.bytes),
            .memory_bytes = static_cast<float>(peak_kib << 10)};
}

}  // namespace omx
