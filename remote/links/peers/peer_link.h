// A link under TLS to a worker on another node. PeerLinks makes it, and destroying it closes or cancels it.
#pragma once
#include "protocol/transport/link.h"

namespace omx {

class PeerLink {
public:
    // They run from the event loop, never within a call of the owner, and may destroy the PeerLink.
    struct Handlers {
        // The accepting end is open before the connecting end is.
        std::function<void()> on_open = [] {};
        std::function<void(const Frame&)> on_frame;
        // The link could not be opened, or it has ended. No handler runs afterwards.
        std::function<void(const Error&)> on_end;
    };

    virtual ~PeerLink() = default;
    // Null before on_open. After on_end, what is sent is dropped.
    virtual Link* link() = 0;
};

// The peer link that carries the pages of one guest to or from another node.
struct PageRoute {
    std::unique_ptr<PeerLink> peer;
    uint64_t reported_bytes = 0;
    bool is_broken = false;

    // Null if the pages go through home.
    [[nodiscard]] Link* link() const { return peer ? peer->link() : nullptr; }
};

}  // namespace omx
