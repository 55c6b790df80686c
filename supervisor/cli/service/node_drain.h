// Empties this machine's node before it is stopped, so that no process is lost.
#pragma once
#include "protocol/cluster/node_control.h"
#include "supervisor/cli/service/node_service.h"

namespace omx {

// The code of an error if a node keeps running because its guests do not leave.
constexpr int kGuestsRemain = EBUSY;

enum class StuckGuests : uint8_t { keep, end };

class NodeDrain {
public:
    explicit NodeDrain(NodeStatus switches) : switches_(std::move(switches)) {}

    // It calls `before_stop` when the node is empty. A unit stays, and would start the node again at the next boot.
    Status stop_node(StuckGuests, const OnProgress&, const std::function<Status()>& before_stop);
    // Whichever node runs now has the switches that its owners have set.
    void reopen() const;

private:
    // Returns the guests that do not leave.
    Result<std::vector<GuestRow>> await_guests(const OnProgress&);

    NodeStatus switches_;
    bool is_draining_ = false;  // The node is closed for this drain, apart from its switches.
};

// Reopens the node after the change. Signals only interrupt the wait for guests.
Result<std::string> keeping_switches(const std::function<Result<std::string>(NodeDrain&)>& change);

}  // namespace omx
