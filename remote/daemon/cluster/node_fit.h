// How this node describes itself to the cluster, and whether another node can run this machine's processes.
#pragma once
#include "policy/cluster/membership.h"
#include "remote/daemon/main/node.h"

namespace omx {

NodeDescription describe_this_node(const NodeOptions&);

NodeFit judge_fit(const NodeDescription& node, const NodeDescription& home);

}  // namespace omx
