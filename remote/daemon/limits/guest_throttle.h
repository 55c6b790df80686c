// Keeps guests off the CPU time that the machine's own users want, where cgroup weights cannot (docs/admin/memory.md).
// It owns the CPU limit and the freezer of the guests' cgroup.
#pragma once
#include <filesystem>
#include <optional>

#include "protocol/event/alarm.h"

namespace omx {

// How many CPUs guests may use beside the owner's load. None: all that they get.
// The busy nodes of one machine divide those among themselves.
std::optional<float> guests_allowance(float cpus, float owners_load, unsigned other_busy_nodes = 0);

class GuestThrottle {
public:
    // `cgroup` is the directory of all guests in the unified hierarchy.
    GuestThrottle(Loop& loop, std::filesystem::path cgroup)
        : cgroup_(std::move(cgroup)), next_turn_(loop, [this] { take_turn(); }) {}
    ~GuestThrottle() { limit(std::nullopt, 1); }
    GuestThrottle(const GuestThrottle&) = delete;
    GuestThrottle& operator=(const GuestThrottle&) = delete;

    void limit(std::optional<float> allowance, float cpus);

private:
    void take_turn();
    void freeze(bool);

    std::filesystem::path cgroup_;
    std::optional<float> allowance_;
    float running_share_ = 1;  // Of each period, if there is no CPU controller.
    bool is_frozen_ = false;
    Alarm next_turn_;
};

}  // namespace omx
