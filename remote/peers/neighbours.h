// Connections from a session here to one on another node: over them goes the memory of a guest that moves from here to there
// (onward.cc). A worker has no network: it asks the daemon, over its side door, and gets the connection that way.
#pragma once
#include "protocol/wire/frames.h"
#include "protocol/transport/link.h"

namespace omx {

Status ask_for_neighbour(int side_door, const NeighbourFrame&);
// What a worker has asked for. An error: it has ended, or makes no sense.
Result<NeighbourFrame> take_wish(int side_door);
// In a process of its own, for it waits: hands the worker a connection whose other end is that session, and nobody else, or none.
// Returns the status to exit with.
int introduce(const NeighbourFrame&, int side_door);

// A connection that is watched as long as it is there.
class Neighbour {
public:
    Neighbour(UniqueFd socket, unsigned patience_s, Loop& loop, Loop::Handler on_readable)
        : link(plain_channel(std::move(socket), patience_s), loop), loop_(loop) {
        loop_.watch_readable(link.fd(), std::move(on_readable));
    }
    ~Neighbour() { loop_.unwatch_readable(link.fd()); }
    Neighbour(const Neighbour&) = delete;
    Link link;
    uint64_t told = 0;             // to home: so many bytes have gone

private:
    Loop& loop_;
};

}  // namespace omx
