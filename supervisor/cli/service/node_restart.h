// Replaces this machine's node by one of this program, so that a failure leaves the machine with the node that it had.
#pragma once
#include "supervisor/cli/service/node_service.h"

namespace omx {

// In place of `node` on a command line, it checks whether that node could start, and starts none.
constexpr std::string_view kCheckNodeArgument = "--check-node";

// The new node gets the same options and switches. The old one stops when all guests have left it. If they do
// not, it keeps running, and the error has the code kGuestsRemain.
Result<std::string> restart_node_service(ServiceKind, const OnProgress&);

}  // namespace omx
