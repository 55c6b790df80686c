// What has been said about one process, and done to it by its policy. It follows the process from supervisor to
// supervisor, and children inherit it.
#pragma once
#include "protocol/cluster/placement_rules.h"

namespace omx {

struct Steering {
    bool locked = false;
    Bound bound = Bound::unknown;
    uint64_t expected_bytes = 0;
    uint64_t confinement = 0;  // The fingerprint of the last one that it was put under.
    bool denies_paths = false, denies_network = false, denies_exec = false;
    std::array<char, 16> name{};  // As it was executed, since a program may rename itself. Empty: not read yet.
    OMX_FIELDS(locked, bound, expected_bytes, confinement, denies_paths, denies_network, denies_exec, name)

    // The supervisor would forget these if it stopped tracing the process.
    [[nodiscard]] bool must_be_kept() const { return locked || confinement; }
    [[nodiscard]] Steering for_child() const {
        auto child = *this;
        child.expected_bytes = 0;
        return child;
    }
};

}  // namespace omx
