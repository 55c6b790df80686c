// Look-ups below a directory that stands for the root, as a container's does.
#pragma once
#include <cstdint>
#include <string>

#include "protocol/base/unique_fd.h"

namespace omx {

// An absolute link leads back to `root`, and so does a ".." there. `resolve` has further flags of openat2.
UniqueFd open_in_root(int root, const std::string& path, int flags, uint64_t resolve = 0);

}  // namespace omx
