// Two links joined by a socket pair, for tests of a component that talks to its peer.
#pragma once
#include <doctest/doctest.h>
#include <sys/socket.h>

#include <array>
#include <memory>

#include "protocol/transport/link.h"

namespace omx {

struct LinkPair {
    static std::array<UniqueFd, 2> sockets() {
        int ends[2] = {-1, -1};
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0);
        return {UniqueFd(ends[0]), UniqueFd(ends[1])};
    }

    // The next frame at the peer, which must be of this type.
    Frame sent(FrameType type) {
        auto frame = peer.receive_wait(10'000);
        REQUIRE(frame);
        REQUIRE(frame->type == type);
        return *frame;
    }
    bool has_sent_nothing() { return !peer.receive().value().has_value(); }

    std::unique_ptr<Loop> loop = Loop::make(LoopKind::epoll).value();
    std::array<UniqueFd, 2> ends = sockets();
    Link link{plain_channel(std::move(ends[0])), *loop};
    Link peer{plain_channel(std::move(ends[1])), *loop};
};

}  // namespace omx
