// Opens the socket on which a node takes jobs.
#pragma once
#include "protocol/security/key_store.h"
#include "protocol/transport/link.h"

namespace omx {

// Without --listen: all interfaces if the node may serve the network, else loopback.
Result<Address> address_to_listen_on(const std::string& given, bool serves_network);
Result<UniqueFd> listen_when_free(const Address&);
// For a member that was given no address, and whose machine other users' nodes may use too. It takes the port that it
// had last time, or else the first from 7117 on that is free for TCP and UDP, and remembers it.
Result<UniqueFd> listen_on_free_port(Address&, const KeyStore&);
// In numbers, since a name may mean something else on this machine than on others.
Address bound_address(int socket, Address wanted);

}  // namespace omx
