// Finds out whether another machine's node really works for this one.
#pragma once
#include "protocol/cluster/daemon_messages.h"

namespace omx {

// Runs a guest there, and waits until this machine's node hears from it. The error says what is in the way. The result
// is empty, or a remark on why the balancer will not use the node as it is.
Result<std::string> try_out_node(const std::string& address);

// Gossip is UDP, so a node may be heard although a firewall stops its jobs. Marks those as unusable.
void mark_unreachable(std::vector<NodeRow>&);

}  // namespace omx
