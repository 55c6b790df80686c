// A daemon's numeric address. It gossips over UDP and takes jobs over TCP on the same port.
#pragma once
#include "protocol/transport/hosts.h"
#include "protocol/wire/codec.h"

namespace omx {

struct UdpAddress {
    std::array<uint8_t, 16> ip{};  // An IPv4 address has its IPv6-mapped form.
    uint16_t port = 0;

    static UdpAddress of(const Endpoint&);
    // For a socket of this address family. Empty: an IPv4 socket cannot reach an IPv6 address.
    [[nodiscard]] std::optional<Endpoint> endpoint(int family) const;
    // In the form that Address::parse takes.
    [[nodiscard]] std::string text() const;
    [[nodiscard]] bool is_v4() const;
    [[nodiscard]] bool is_loopback() const;
    [[nodiscard]] bool is_wildcard() const;
    [[nodiscard]] bool is_unicast() const;
    auto operator<=>(const UdpAddress&) const = default;
};

// Of a node, for TCP and for gossip.
constexpr uint16_t kDefaultPort = 7117;

}  // namespace omx
