// The peer link that carries the pages of one guest to or from another node.
#pragma once
#include "remote/links/peers/peer_link.h"

namespace omx {

struct PageRoute {
    std::unique_ptr<PeerLink> peer;
    uint64_t reported_bytes = 0;
    bool is_broken = false;

    // Null if the pages go through home.
    [[nodiscard]] Link* link() const { return peer ? peer->link() : nullptr; }
};

}  // namespace omx
