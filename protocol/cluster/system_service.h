// How users find their machine's system service: one node that all of them share (docs/security.md).
#pragma once
#include <sys/types.h>

#include <filesystem>
#include <optional>

namespace omx {

// Only root can make this directory, so its owner is the account that the administrator has chosen for the service.
constexpr const char* kSystemKeyDirectory = "/etc/omxsup/keys";

// $XDG_CONFIG_HOME/omxsup or ~/.config/omxsup.
std::filesystem::path user_key_directory();

std::optional<uid_t> system_account();
bool is_system_service();
// The service's account, if this user's jobs go through it. A key or a daemon of the user's own comes first.
std::optional<uid_t> system_service_in_use();

}  // namespace omx
