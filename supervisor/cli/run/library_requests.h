// Carries out one request of libomxsup, in a mover. docs/reference/library.md has the format.
#pragma once
#include "supervisor/job/balancing/mover.h"

namespace omx {

// An error's code is the caller's errno.
Result<std::string> serve_library(const LibraryRequest&, RunOptions job);

}  // namespace omx
