// Where a user's keys and settings for this machine are. Several machines may share the home directory
// (docs/admin/lab.md).
#pragma once
#include <filesystem>
#include <string>

namespace omx {

// Names the machine that a directory of keys belongs to. Release 0.2.0 wrote none.
constexpr const char* kMachineFile = "machine";

// In lower case, and fit for the name of a file or a systemd unit.
std::string machine_name();

// $XDG_CONFIG_HOME/omxsup or ~/.config/omxsup.
std::filesystem::path user_config_directory();
// machines/NAME below that.
std::filesystem::path own_machine_directory();
// One of those two.
std::filesystem::path user_key_directory();

// Whether other machines may be using the same files, as on NFS. The path need not exist.
bool is_on_network_file_system(std::filesystem::path);

}  // namespace omx
