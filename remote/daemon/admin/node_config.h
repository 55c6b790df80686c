// A node's settings: its command line over its owner's policy file, within the administrator's bounds.
#pragma once
#include "policy/files/policy_files.h"
#include "remote/daemon/main/node.h"

namespace omx {

Result<NodeOptions> with_policy(NodeOptions given, const Policy&);

class NodeConfig {
public:
    explicit NodeConfig(NodeOptions given) : given_(std::move(given)) {}

    // After an error all stays as it was. Later calls take only what can change while the node runs.
    Status load(LoadedPolicy);
    [[nodiscard]] const NodeOptions& options() const { return options_; }
    [[nodiscard]] const Policy& policy() const { return policy_; }

private:
    NodeOptions given_, options_;
    Policy policy_;
    bool is_loaded_ = false;
};

}  // namespace omx
