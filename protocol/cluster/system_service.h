// How users find their machine's system service: one node that all of them share (docs/admin/security.md).
#pragma once
#include <sys/types.h>

#include <filesystem>
#include <optional>

#include "protocol/cluster/machine_directory.h"

namespace omx {

// Only root can make this directory, so its owner is the account that the administrator has chosen for the service.
constexpr const char* kSystemKeyDirectory = "/etc/omxsup/keys";

std::optional<uid_t> system_account();
bool is_system_service();
// The service's account, if this user's jobs go through it. A key or a daemon of the user's own comes first.
std::optional<uid_t> system_service_in_use();
// From now on that does not look into the user's directory of keys, whose file server may hang.
void assume_own_member_key(bool has_one);

}  // namespace omx
