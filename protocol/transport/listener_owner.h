// Any user of a machine can listen on a free loopback port or in a shared directory, and a node can act as the user of
// its guests. So nothing is sent over such a connection before the kernel has said whose process is at the other end.
#pragma once
#include <sys/types.h>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

// Whether this connected socket is a unix socket or leads to a loopback address.
bool is_local_connection(int socket);

// The user whose process has accepted this local connection, or else listens for it. Does not wait.
Result<uid_t> listener_uid(int socket);

// Fails for a local connection to a process that is neither our user's nor root's. The error continues a sentence
// that begins with the address.
Status check_listener_owner(int socket);
// The inodes of the sockets that listen on that TCP port, at any address.
std::vector<uint64_t> tcp_listeners_on(uint16_t port);

}  // namespace omx
