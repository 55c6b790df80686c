// Linux gives out memory that it doesn't have, and kills somebody when that is used. A process that comes home would be the one,
// though it was well on its node: so while its pages come we look how much is left.
#pragma once
#include <cstdint>
#include <filesystem>
#include <optional>

#include "protocol/base/types.h"

namespace omx {

// The memory of the machine, within the limits of a process's cgroup (v1 or v2, mounted as usual) and of those above.
struct MemoryStatus {
    uint64_t total = INT64_MAX;
    uint64_t available = INT64_MAX;      // caches count as free, swap does not
    uint64_t free_swap = 0;
    uint64_t domain = 0;                 // identifies the nearest cgroup that has a limit; 0: there is none
    uint64_t stalled_us = 0;             // how long tasks have waited for memory so far (PSI)
};
// What can't be read is no limit. `root`: where /proc and /sys are.
MemoryStatus memory_status(HomePid, const std::filesystem::path& root = "/");
// Bytes that a process could still get, swap included.
uint64_t memory_left(HomePid, const std::filesystem::path& root = "/");

// Of a cgroup's directory, in the unified hierarchy or the old one. File caches count as free.
std::optional<uint64_t> cgroup_memory_in_use(const std::filesystem::path&, bool is_unified);

constexpr std::string_view kNoMemoryLeft = "home has not enough memory left";

class MemoryBudget {
public:
    // Whether so many more bytes may be written into that process. Looks seldom while there is much.
    bool allows(HomePid, uint64_t bytes);

private:
    uint64_t without_a_look_ = 4 << 20;
};

}  // namespace omx
