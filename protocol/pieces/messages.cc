#include "protocol/pieces/messages.h"

#include "protocol/security/sha256.h"

namespace omx::pieces {

PieceDigest digest_of_piece(View data) {
    Sha256 hash;
    hash.add(data);
    return hash.finish();
}

PeerTicket ticket_for_node(const PeerTicket& offered, uint8_t node) {
    PeerTicket ticket{offered.id ^ node, offered.secret};
    ticket.secret = digest_of_piece(to_bytes(ticket));
    return ticket;
}

}  // namespace omx::pieces
