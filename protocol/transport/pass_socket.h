// One descriptor and a number over a unix socket of type SEQPACKET: how a link reaches a session and a worker that were
// made before it came, and how what joins the session reaches them later.
#pragma once
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// What a connection is to the session that gets it: its link, which goes on over this one; or a peer link to
// another node, or from there. Or there is none, and the node is to end,
// or the number is a MemoryVerdict.
enum class Joins : uint64_t { other, link, peer_out, peer_in, no_more, memory_verdict };

// Never waits: a receiver that doesn't take what it is given must not hold up the sender. -1: the connection can't be had.
Status pass_socket(int over, int socket, uint64_t number = 0, Joins as = Joins::other);

struct PassedSocket {
    UniqueFd socket;           // invalid: see `gone`
    uint64_t number = 0;       // how many frames of the link home has received; the id of a ticket
    Joins as = Joins::other;
    bool gone = false;         // the other end is; else there was no descriptor left for the socket, or there is none
};
// Blocks.
PassedSocket take_socket(int over);

}  // namespace omx
