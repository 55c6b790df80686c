// What a policy says about when a node takes guests, and whose.
#pragma once
#include <functional>

#include "policy/rules/policy.h"
#include "protocol/cluster/node_control.h"

namespace omx {

// Home tells by these words that the node may still take other users' processes.
constexpr std::string_view kNotAdmitted = "its policy does not admit";

struct Visitor {
    std::string host;
    // `user` is the node's name for the uid, or the uid again if it has none. Both are empty for a member's own job.
    std::string uid, user;

    [[nodiscard]] std::string text() const { return uid.empty() ? host : user + "@" + host; }
};
bool is_listed(const std::vector<std::string>& patterns, const Visitor&);

using UidOfName = std::function<std::optional<uint32_t>(const std::string&)>;
// A pattern in `deny` that names users and may mean this visitor, whose name is not known. Empty if there is none.
std::string undecided_denial(const Policy&, const Visitor&, const UidOfName&);
bool admits(const Policy&, const Visitor&, const UidOfName& = {});

// Whether the administrator's `expellers` names this user of the node's own machine.
bool may_expel(const Policy&, uint32_t uid, const std::string& user);

struct NodeConditions {
    int weekday = 0, minute = 0;
    double idle_s = 0;
    bool is_on_battery = false;
};
Closure closure_by(const Policy&, const NodeConditions&);

// Whether either layer has that key, other than as false.
bool sets_node_key(const Policy&, std::string_view key);

}  // namespace omx
