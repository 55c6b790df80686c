// What home gives two nodes so that they can open a peer link (docs/internals/security.md, "Links between nodes").
#pragma once
#include "protocol/security/keys.h"
#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx {

// It opens one link. Only the id crosses the network between the nodes.
struct PeerTicket {
    uint64_t id = 0;
    Secret secret{};

    static Result<PeerTicket> make() {
        auto secret = random_secret(), id = random_secret();
        if (!secret || !id) return fail("no random numbers are available");
        return PeerTicket{Reader(std::as_bytes(std::span(*id))).get<uint64_t>(), *secret};
    }
};

// A worker on another node.
struct PeerAddress {
    std::string node;  // The address at which home reaches its daemon.
    SessionToken session{};
    auto operator<=>(const PeerAddress&) const = default;
};

}  // namespace omx
