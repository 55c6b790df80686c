// Prepares a machine for its system service: the account, the directory of its keys, and a program that all users
// reach.
#pragma once
#include "protocol/security/key_store.h"

namespace omx {

enum class IfAbsent { fail, create };

// For root or the service's account. From then on, "this machine's node" is the system service.
Result<KeyStore> open_system_keys(IfAbsent);
// Root gives up its rights for those of the service's account.
Status become_system_service();
// The path of this program below /usr, to which it is copied if it is elsewhere.
Result<std::string> install_program();

}  // namespace omx
