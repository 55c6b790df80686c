// Where a host's name leads: the socket addresses to try, in order.
#pragma once
#include "protocol/base/result.h"
#include <cstdint>
#include <string>
#include <sys/socket.h>
#include <vector>

namespace omx {

struct Endpoint {
    sockaddr_storage name;
    socklen_t bytes;
    const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&name); }
    int family() const { return name.ss_family; }
};

// `host`: a numeric address (with a scope, as in fe80::1%eth0), or what this machine's name services know.
Result<std::vector<Endpoint>> endpoints_of(const std::string& host, uint16_t port);

}  // namespace omx
