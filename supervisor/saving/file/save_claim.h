// A running job's claim to its save file (docs/internals/saving.md#whose-file-it-is).
#pragma once
#include <filesystem>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// A symbolic link stays, and the file that it leads to is the save.
std::filesystem::path real_path_of(const std::string& path);

// For the job whose command is this process. It lasts while a copy of the descriptor is open. It waits for a job whose
// command has exited, and fails for one that runs. Errors do not name the file.
// At the end a separate process takes the lock and writes the fate, because a supervisor must not wait for a server.
Result<UniqueFd> claim_save_file(const std::string& path);

}  // namespace omx
