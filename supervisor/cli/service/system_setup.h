// Prepares a machine for its system service: the account, and the directory of its keys.
#pragma once
#include "protocol/security/key_store.h"
#include "supervisor/cli/service/node_service.h"

namespace omx {

enum class IfAbsent { fail, create };

// The user's own keys, or else the system service's. Those are for root or the service's account, and from then on
// "this machine's node" is the system service.
Result<KeyStore> open_keys(ServiceKind, IfAbsent = IfAbsent::fail);
// For any user, who gets no keys by it.
Result<uid_t> address_system_service();
// Root gives up its rights for those of the service's account.
Status become_system_service();

}  // namespace omx
