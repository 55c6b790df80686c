// What a `kill` frame means for the process. The value travels in the frame's id.
#pragma once
#include <cstdint>

namespace omx {

// The process ends, and its exit has the usual effects.
constexpr uint64_t kKillProcess = 0;
// The process lives on at home. Only its copy on the node ends, and no other process may notice that.
constexpr uint64_t kKillOldCopy = 1;

}  // namespace omx
