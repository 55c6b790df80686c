// The CPU quota of a cgroup around the node, such as a container's or a unit's CPUQuota.
#pragma once
#include <optional>

#include "protocol/base/types.h"
#include "remote/daemon/limits/guest_cgroups.h"

namespace omx {

struct CpuQuota {
    float cpus = 0;
    std::filesystem::path cgroup;

    // The tightest one of those cgroups and their ancestors.
    static std::optional<CpuQuota> find(const std::vector<OwnCgroup>&);
    // All that draw on it.
    [[nodiscard]] std::vector<HomePid> processes() const;
};

}  // namespace omx
