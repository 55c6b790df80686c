#pragma once
#include <cstdint>

namespace omx {

// Of a node, for TCP and for gossip.
constexpr uint16_t kDefaultPort = 7117;

}  // namespace omx
