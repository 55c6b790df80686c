// Where a host's name leads: the socket addresses to try, in order.
#pragma once
#include "protocol/base/result.h"
#include <cstdint>
#include <string>
#include <sys/socket.h>
#include <vector>
#include <optional>

namespace omx {

struct Endpoint {
    sockaddr_storage name;
    socklen_t bytes;
    const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&name); }
    int family() const { return name.ss_family; }
    // Of an IPv4 or IPv6 endpoint. The host is in numbers, and empty for any other.
    std::string host() const;
    uint16_t port() const;

    // `ask` is getsockname or getpeername.
    static Result<Endpoint> of(int socket, int (*ask)(int, sockaddr*, socklen_t*));
};

// `host`: a numeric address (with a scope, as in fe80::1%eth0), or what this machine's name services know.
Result<std::vector<Endpoint>> endpoints_of(const std::string& host, uint16_t port);
// It asks no name service.
std::optional<Endpoint> numeric_endpoint(const std::string& host, uint16_t port);

}  // namespace omx
