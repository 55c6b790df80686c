#include "protocol/transport/udp_address.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>

namespace omx {
namespace {

constexpr std::array<uint8_t, 12> kV4Prefix{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

bool all_zero(std::span<const uint8_t> bytes) {
    return std::ranges::all_of(bytes, [](uint8_t byte) { return byte == 0; });
}

}  // namespace

UdpAddress UdpAddress::of(const Endpoint& endpoint) {
    UdpAddress address;
    const auto& v4 = reinterpret_cast<const sockaddr_in&>(endpoint.name);
    const auto& v6 = reinterpret_cast<const sockaddr_in6&>(endpoint.name);
    if (endpoint.family() == AF_INET) {
        std::ranges::copy(kV4Prefix, address.ip.begin());
        std::memcpy(&address.ip[kV4Prefix.size()], &v4.sin_addr, sizeof v4.sin_addr);
        address.port = ntohs(v4.sin_port);
    } else {
        std::memcpy(address.ip.data(), &v6.sin6_addr, sizeof v6.sin6_addr);
        address.port = ntohs(v6.sin6_port);
    }
    return address;
}

std::optional<Endpoint> UdpAddress::endpoint(int family) const {
    if (family == AF_INET && !is_v4()) return std::nullopt;
    Endpoint endpoint{};
    endpoint.name.ss_family = static_cast<sa_family_t>(family);
    if (family == AF_INET) {
        auto& v4 = reinterpret_cast<sockaddr_in&>(endpoint.name);
        std::memcpy(&v4.sin_addr, &ip[kV4Prefix.size()], sizeof v4.sin_addr);
        v4.sin_port = htons(port);
        endpoint.bytes = sizeof v4;
    } else {
        auto& v6 = reinterpret_cast<sockaddr_in6&>(endpoint.name);
        std::memcpy(&v6.sin6_addr, ip.data(), ip.size());
        v6.sin6_port = htons(port);
        endpoint.bytes = sizeof v6;
    }
    return endpoint;
}

std::string UdpAddress::text() const {
    if (is_v4()) return fmt::format("{}.{}.{}.{}:{}", ip[12], ip[13], ip[14], ip[15], port);
    std::array<char, INET6_ADDRSTRLEN> host{};
    inet_ntop(AF_INET6, ip.data(), host.data(), host.size());
    return fmt::format("[{}]:{}", host.data(), port);
}

bool UdpAddress::is_v4() const { return std::equal(kV4Prefix.begin(), kV4Prefix.end(), ip.begin()); }

bool UdpAddress::is_loopback() const {
    return is_v4() ? ip[12] == 127 : all_zero(std::span(ip).first(15)) && ip[15] == 1;
}

bool UdpAddress::is_wildcard() const { return all_zero(std::span(ip).subspan(is_v4() ? kV4Prefix.size() : 0)); }

bool UdpAddress::is_unicast() const { return port != 0 && !is_wildcard() && (is_v4() ? ip[12] < 224 : ip[0] != 0xff); }

}  // namespace omx
