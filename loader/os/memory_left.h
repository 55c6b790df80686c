// Linux gives out memory that it doesn't have, and kills somebody when that is used. A process that comes home would be the one,
// though it was well on its node: so while its pages come we look how much is left.
#pragma once
#include <cstdint>
#include <filesystem>

#include "protocol/base/types.h"

namespace omx {

// Bytes that a process could still get: of the machine, and within the limits of its cgroup (v1 or v2, mounted as usual) and of
// those above. Caches and swap count as free. What can't be read is no limit. `root`: where /proc and /sys are.
uint64_t memory_left(HomePid, const std::filesystem::path& root = "/");

constexpr std::string_view kNoMemoryLeft = "home has not enough memory left";

class MemoryBudget {
public:
    // Whether so many more bytes may be written into that process. Looks seldom while there is much.
    bool allows(HomePid, uint64_t bytes);

private:
    uint64_t without_a_look_ = 4 << 20;
};

}  // namespace omx
