// How this node describes itself to the cluster, and whether another node can run this machine's processes.
#pragma once
#include "policy/cluster/membership.h"
#include "remote/daemon/node.h"

namespace omx {

NodeDescription describe_this_node(const NodeOptions&);

// `home_cpus`: home's CPU numbers are below this.
NodeFit judge_fit(const NodeDescription& node, const NodeDescription& home, size_t home_cpus);

}  // namespace omx
