// Decides when to stop waiting for a node's guests to leave. It does no I/O and reads no clock: times are seconds.
#pragma once
#include "protocol/cluster/node_control.h"

namespace omx {

class DrainWatch {
public:
    static constexpr double kQuietS = 20;

    // True when no guest has left for a while, and the links are too quiet to carry one. `link_bytes` counts up.
    bool has_stalled(const std::vector<GuestRow>&, uint64_t link_bytes, double now);

private:
    size_t fewest_guests_ = SIZE_MAX;
    uint64_t link_bytes_ = 0;
    double last_departure_ = 0, last_traffic_ = 0;
};

// As in "1 of lab1 (make), 2 of ann@laptop (cc1)".
std::string guests_by_owner(const std::vector<GuestRow>&);

}  // namespace omx
