// Empties this machine's node before it is stopped, so that no process is lost.
#pragma once
#include "supervisor/admin/node_service.h"

namespace omx {

// The code of an error if a node keeps running because its guests do not leave.
constexpr int kGuestsRemain = EBUSY;

enum class StuckGuests : uint8_t { keep, end };

// Afterwards whichever node runs has the switches that this one had. Signals only interrupt `drain_and_stop_node`.
Result<std::string> keeping_switches(const std::function<Result<std::string>()>& change);

// It calls `before_stop` when the node is empty. A unit stays, and would start the node again at the next boot.
Status drain_and_stop_node(StuckGuests, const OnProgress&, const std::function<Status()>& before_stop);

}  // namespace omx
