// Finds out whether a new program is a client that hands work to a server outside any job. It asks only /proc.
#pragma once
#include <cstdint>

#include "protocol/base/types.h"

namespace omx {

enum class OutsideServer : uint8_t { none, tmux, screen, privileged_screen, docker };

// The process is stopped behind its exec. `is_detached`: it leaves the job, to get its privileges.
OutsideServer outside_server_of(HomePid, std::string_view name, bool is_detached);

}  // namespace omx
