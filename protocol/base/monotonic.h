// The time that the cluster's code works with.
#pragma once
#include <chrono>

namespace omx {

inline double monotonic_seconds() {
    return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

}  // namespace omx
