// The id of a `signal` frame whose signal ends the guest unless that blocks it. The `ping` behind it has the same id.
#pragma once
#include <cstdint>

namespace omx {

constexpr uint64_t kFatalSignal = 1;

}  // namespace omx
