// Which nodes on this machine home may use: those of our own user and of root, or with --insecure anybody's.
//
// The choice belongs to the process. Supervisors inherit it from the command that starts them, and pass it to their
// movers.
#pragma once
#include <string_view>

#include "protocol/base/result.h"

namespace omx {

void trust_other_users(bool);
bool trusts_other_users();

// Must pass before anything is sent to a node. `address` is for the error.
Status check_node_owner(int socket, std::string_view address = {});

}  // namespace omx
