// A directory that a node's owner offers to the cluster.
#pragma once
#include "policy/rules/node_rules.h"
#include "protocol/base/result.h"

namespace omx {

struct ExportRule {
    std::string name, path;
    bool is_read_only = false;
    std::vector<std::string> allowed;  // Patterns as for the node's `allow`. None: every member.

    // NAME=PATH[:ro][:allow=PATTERN,...]
    static Result<ExportRule> parse(std::string_view);
    [[nodiscard]] bool admits(const Visitor& visitor) const { return allowed.empty() || is_listed(allowed, visitor); }
};

}  // namespace omx
