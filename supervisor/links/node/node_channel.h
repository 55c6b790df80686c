// Opens the connection for a job's link, and decides whether it is encrypted (docs/admin/security.md).
#pragma once
#include "protocol/transport/link.h"

namespace omx {

// A machine with a key tries TLS for every TCP address. This says what it does if the node shows no key.
enum class PlainLinks {
    if_unknown,  // It speaks plain, unless it has ever met a member at that address.
    never,
};

struct NodeChannelOptions {
    PlainLinks plain = PlainLinks::if_unknown;
    int timeout_ms = 0;
    unsigned patience_s = kPatienceSeconds;
    bool for_files = false;  // It leads to the file server instead of a worker.
};

// Whether this user has a key, or a system service that vouches for them.
bool has_cluster_identity();

Result<std::unique_ptr<Channel>> open_node_channel(const std::string& address, const NodeChannelOptions&);

// Whether a link to another machine is neither encrypted nor authenticated.
bool is_exposed(const Link&);

}  // namespace omx
