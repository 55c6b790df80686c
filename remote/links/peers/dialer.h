// A worker has no network, so its daemon makes the connection for a peer link and passes it over the side door.
#pragma once
#include "protocol/security/peer_ticket.h"

namespace omx {

struct DialRequest {
    uint64_t ticket = 0;
    PeerAddress peer;
};

Status send_dial_request(int side_door, const DialRequest&);
// Fails if the worker has ended, or if its request is malformed.
Result<DialRequest> take_dial_request(int side_door);
// Passes the worker a connection to that node, or none. It blocks for some seconds at most.
Status dial(const DialRequest&, int side_door);

}  // namespace omx
