// What a policy says about when a node takes guests, and whose.
#pragma once
#include "policy/rules/policy.h"
#include "protocol/cluster/node_control.h"

namespace omx {

// Home tells by these words that the node may still take other users' processes.
constexpr std::string_view kNotAdmitted = "its policy does not admit";

struct Visitor {
    std::string host;
    std::string uid, user;  // The name is the one that the node has for that uid. Both are empty if it is not known.

    [[nodiscard]] std::string text() const { return uid.empty() ? host : user + "@" + host; }
};
bool is_listed(const std::vector<std::string>& patterns, const Visitor&);
bool admits(const Policy&, const Visitor&);

struct NodeConditions {
    int weekday = 0, minute = 0;
    double idle_s = 0;
    bool is_on_battery = false;
};
Closure closure_by(const Policy&, const NodeConditions&);

// Whether either layer has that key, other than as false.
bool sets_node_key(const Policy&, std::string_view key);

}  // namespace omx
