// A node's figures in the text format of Prometheus.
#pragma once
#include "protocol/cluster/daemon_messages.h"

namespace omx {

struct NodeFigures {
    std::vector<NodeRow> nodes;  // This one first. Empty outside a cluster.
    uint64_t available_bytes = 0, moved = 0, failed = 0, recovered = 0, lost = 0;
    std::vector<ProtectionReport> protection;  // One from each supervisor here.
};

std::string metrics_text(const NodeStatus&, const NodeFigures&);

}  // namespace omx
