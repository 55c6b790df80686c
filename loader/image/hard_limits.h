// Whether a node can keep a process's resource limits. The node's kernel enforces those of memory and CPU time, and a
// guest cannot have more than the hard limits that it inherits from the daemon.
#pragma once
#include <sys/resource.h>

#include "loader/image/image.h"

namespace omx {

// Part of each error below.
constexpr std::string_view kAboveHardLimit = "is above the node's hard limit";

HardLimits own_hard_limits();
// As "stack size 8 MiB, CPU time 60 s". Empty if nothing is limited.
std::string describe(const HardLimits&);

// The error names the limit and the remedy. A resource that the node does not enforce always fits.
Status check_limit(int resource, const rlimit& wanted, uint64_t on_node);
Status check_limits(const NodeLimits& wanted, const HardLimits& on_node);
// Of a process on this machine. Limits that cannot be read pass here, and the node checks them in the image.
Status check_limits(HomePid, const HardLimits& on_node);

}  // namespace omx
