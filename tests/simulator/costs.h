// What balancing costs: the time of a decision, the traffic of gossip, and the time until an overload is spread.
#pragma once
#include <cstdint>

namespace omx::sim {

void print_costs(uint64_t seed);

}  // namespace omx::sim
