#include "loader/os/memory_left.h"

#include <algorithm>
#include <fstream>
#include <limits>
#include <optional>
#include <string>

namespace omx {

namespace {
using Path = std::filesystem::path;
constexpr uint64_t kNoLimit = std::numeric_limits<int64_t>::max();

// nullopt also for "max".
std::optional<uint64_t> number_in(const Path& path) {
    uint64_t number = 0;
    return std::ifstream(path) >> number ? std::optional(number) : std::nullopt;
}

// Of lines "name number …".
std::optional<uint64_t> field_in(const Path& path, std::string_view wanted) {
    std::ifstream file(path);
    uint64_t number = 0;
    for (std::string name, rest; file >> name >> number && std::getline(file, rest);)
        if (name == wanted) return number;
    return std::nullopt;
}

// The kernel's Documentation/admin-guide: cgroup-v2.rst, cgroup-v1/memory.rst. `line`: what /proc/PID/cgroup has in front of the name.
struct Controller { const char *line, *mount, *limit, *used, *inactive_files, *active_files; };
constexpr Controller kControllers[] = {
    {"0::/", "sys/fs/cgroup", "memory.max", "memory.current", "inactive_file", "active_file"},
    {":memory:/", "sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file", "total_active_file"}};

uint64_t left_in_group(const Controller& c, const Path& group) {
    auto limit = number_in(group / c.limit), used = number_in(group / c.used);
    if (!limit || !used) return kNoLimit;
    for (auto cache : {c.inactive_files, c.active_files}) *used -= std::min(*used, field_in(group / "memory.stat", cache).value_or(0));
    return *limit - std::min(*limit, *used);
}

uint64_t left_in_groups(const Controller& c, const Path& root, Path name) {
    uint64_t left = left_in_group(c, root / c.mount);
    for (; !name.empty(); name = name.parent_path()) left = std::min(left, left_in_group(c, root / c.mount / name));
    return left;
}
}  // namespace

uint64_t memory_left(HomePid pid, const Path& root) {
    auto available_kib = field_in(root / "proc/meminfo", "MemAvailable:");
    uint64_t left = available_kib ? *available_kib << 10 : kNoLimit;
    std::ifstream groups(root / "proc" / std::to_string(pid.value) / "cgroup");
    for (std::string line; std::getline(groups, line);)
        for (auto& c : kControllers)
            if (auto at = line.find(c.line); at != line.npos)
                left = std::min(left, left_in_groups(c, root, Path(line.substr(at + std::string_view(c.line).size())).relative_path()));
    return left + (field_in(root / "proc/meminfo", "SwapFree:").value_or(0) << 10);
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
