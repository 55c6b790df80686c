// The process that holds a node's piece cache. It connects the PieceCache to workers and to other nodes.
#pragma once
#include "protocol/wire/codec.h"
#include "protocol/wire/version.h"

namespace omx {

// What the daemon sends with a worker's socket.
struct PieceClient {
    std::string owner;
    bool has_keys = false;  // Its link to home is encrypted, and so may carry a ticket.
};

struct PieceServerSetup {
    int workers = -1;    // Each PieceClient arrives here.
    int side_door = -1;  // For peer links, as a session has one.
    uint64_t limit_bytes = 0;
    Features features;
};

// Runs until the daemon closes its sockets. Returns the exit status.
int run_piece_server(const PieceServerSetup&);

}  // namespace omx
