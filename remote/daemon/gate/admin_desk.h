// Carries out an order of the cluster key's holder. It runs the command that the node's owner would type, and relays
// its output.
#pragma once
#include "protocol/security/admin_request.h"

namespace omx {

// Followed by a verb, it makes omxsup carry out an order that is not one of `ctl`.
constexpr const char* kOrderArgument = "--order";

// The order must have been verified. It returns at once, because a process of its own takes over the channel.
Status start_admin_order(TlsChannel&, const AdminOrder&);

}  // namespace omx
