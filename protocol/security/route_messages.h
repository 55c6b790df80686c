// The messages of a `route` frame, by which home sets up a peer link for the pages of a guest that changes nodes.
#pragma once
#include "protocol/security/peer_ticket.h"

namespace omx::route {

// To the destination.
struct Accept {
    HomePid pid;
    PeerTicket ticket;
};

// To the source, which answers with a `neighboured` frame that has the ticket's id.
struct Connect {
    HomePid pid;
    PeerTicket ticket;
    PeerAddress destination;
};

// To the source, when the migration has failed.
struct Close {
    HomePid pid;
};

using Message = std::variant<Accept, Connect, Close>;

}  // namespace omx::route
