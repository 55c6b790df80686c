// Gives this program a lasting place, from which a service starts it and users run it.
#pragma once
#include <sys/types.h>

#include <filesystem>
#include <string>

#include "protocol/base/result.h"

namespace omx {

// For all users: its path below /usr, to which it is copied if it is elsewhere.
Result<std::string> install_for_system();
// A copy that ssh has brought is put into ~/.local/lib/omxsup, with a link as ~/.local/bin/omxsup. Any other stays.
Result<std::string> install_for_user();
// Undoes either for the program that was at `path` and can still be read as `source`. If `path` is empty, it gets a
// place where it replaces no package's file.
Result<std::string> reinstall(const std::string& source, std::filesystem::path path, bool is_system);

// Whether that process runs the same bytes as this one.
bool runs_this_program(pid_t);

}  // namespace omx
