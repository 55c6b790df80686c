// Tells from outside a node whether its links carry data.
#pragma once
#include <cstdint>

namespace omx {

// The bytes that have arrived at either end of this machine's open TCP connections with that local port. It is 0 on a
// kernel without sock_diag.
uint64_t bytes_through_port(uint16_t port);

}  // namespace omx
