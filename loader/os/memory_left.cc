#include "loader/os/memory_left.h"

#include <algorithm>
#include <fstream>
#include <limits>
#include <optional>
#include <string>

#include "loader/os/proc_fields.h"
#include "protocol/base/descriptor_io.h"

namespace omx {

namespace {
using Path = std::filesystem::path;
constexpr uint64_t kNoLimit = std::numeric_limits<int64_t>::max();

// The kernel's Documentation/admin-guide: cgroup-v2.rst, cgroup-v1/memory.rst. `line`: what /proc/PID/cgroup has in front of the name.
struct Controller { const char *line, *mount, *limit; bool is_unified; };
constexpr Controller kControllers[] = {{"0::/", "sys/fs/cgroup", "memory.max", true},
                                       {":memory:/", "sys/fs/cgroup/memory", "memory.limit_in_bytes", false}};

// The file's first line is "some avg10=0.00 avg60=0.00 avg300=0.00 total=0".
std::optional<uint64_t> stalled_in(const Path& path) {
    auto line = first_line(path);
    auto at = line.find("total=");
    return at == line.npos ? std::nullopt : std::optional(std::strtoull(line.c_str() + at + 6, nullptr, 10));
}

void narrow_to_group(MemoryStatus& status, uint64_t of_machine, const Controller& c, const Path& group) {
    auto limit = kernel_setting(group / c.limit, kNoLimit);
    if (c.is_unified) limit = std::min(limit, kernel_setting(group / "memory.high", kNoLimit));
    auto used = limit < of_machine ? cgroup_memory_in_use(group, c.is_unified) : std::nullopt;
    if (!used) return;
    status.total = std::min(status.total, limit);
    status.available = std::min(status.available, limit - std::min(limit, *used));
    if (status.domain) return;
    status.domain = hash_value(group) | 1;
    status.stalled_us = stalled_in(group / "memory.pressure").value_or(status.stalled_us);
}
}  // namespace

std::optional<uint64_t> cgroup_memory_in_use(const Path& group, bool is_unified) {
    auto used = number_in_file(group / (is_unified ? "memory.current" : "memory.usage_in_bytes"));
    if (!used) return used;
    auto stat = read_text_file(group / "memory.stat").value_or("");
    for (std::string cache : {"inactive_file", "active_file"})
        *used -= std::min(*used, field_number(stat, is_unified ? cache : "total_" + cache).value_or(0));
    return used;
}

MemoryStatus memory_status(HomePid pid, const Path& root) {
    MemoryStatus status{.stalled_us = stalled_in(root / "proc/pressure/memory").value_or(0)};
    auto machine = read_text_file(root / "proc/meminfo").value_or("");
    status.total = field_number(machine, "MemTotal").value_or(0) << 10;
    if (auto kib = field_number(machine, "MemAvailable")) status.available = *kib << 10;
    status.free_swap = field_number(machine, "SwapFree").value_or(0) << 10;
    auto of_machine = status.total;
    std::ifstream groups(root / "proc" / std::to_string(pid.value) / "cgroup");
    for (std::string line; std::getline(groups, line);)
        for (auto& c : kControllers) {
            auto at = line.find(c.line);
            if (at == line.npos) continue;
            auto name = Path(line.substr(at + std::string_view(c.line).size())).relative_path();
            for (; !name.empty(); name = name.parent_path()) narrow_to_group(status, of_machine, c, root / c.mount / name);
            narrow_to_group(status, of_machine, c, root / c.mount);
        }
    return status;
}

uint64_t memory_left(HomePid pid, const Path& root) {
    auto status = memory_status(pid, root);
    return status.available + status.free_swap;
}

bool MemoryBudget::allows(HomePid pid, uint64_t bytes) {
    constexpr uint64_t kReserve = 32 << 20, kLongestStretch = 256 << 20;       // others take memory meanwhile
    if (bytes > without_a_look_) {
        auto left = memory_left(pid);
        if (left < kReserve + bytes) return false;
        without_a_look_ = bytes + std::min((left - kReserve - bytes) / 2, kLongestStretch);
    }
    without_a_look_ -= bytes;
    return true;
}

}  // namespace omx
