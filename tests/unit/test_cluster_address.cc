#include <arpa/inet.h>
#include <doctest/doctest.h>

#include "protocol/transport/link.h"
#include "protocol/transport/udp_address.h"

using namespace omx;

namespace {

UdpAddress address(const std::string& host, uint16_t port = 7117) {
    UdpAddress result{.port = port};
    auto mapped = host.contains(':') ? host : "::ffff:" + host;
    REQUIRE(inet_pton(AF_INET6, mapped.c_str(), result.ip.data()) == 1);
    return result;
}

}  // namespace

TEST_CASE("a UDP address has a text that Address::parse takes") {
    CHECK(address("192.0.2.1").text() == "192.0.2.1:7117");
    CHECK(address("2001:db8::1", 65535).text() == "[2001:db8::1]:65535");
    for (const auto* host : {"192.0.2.1", "2001:db8::1"}) CHECK(Address::parse(address(host).text()).has_value());
}

TEST_CASE("a UDP address is the same through a socket of either family") {
    auto v4 = address("192.0.2.1"), v6 = address("2001:db8::1");
    for (auto [original, family] : {std::pair{v4, AF_INET}, {v4, AF_INET6}, {v6, AF_INET6}}) {
        auto endpoint = original.endpoint(family).value_or(Endpoint{});
        CHECK(endpoint.family() == family);
        CHECK(endpoint.bytes == (family == AF_INET ? sizeof(sockaddr_in) : sizeof(sockaddr_in6)));
        CHECK(reinterpret_cast<const sockaddr_in*>(endpoint.get())->sin_port == htons(7117));
        CHECK(UdpAddress::of(endpoint) == original);
    }
    CHECK(!v6.endpoint(AF_INET));
}

TEST_CASE("a UDP address knows its kind") {
    for (const auto* host : {"127.0.0.1", "127.9.9.9", "::1"}) CHECK(address(host).is_loopback());
    for (const auto* host : {"128.0.0.1", "0.0.0.1", "::", "1::1"}) CHECK(!address(host).is_loopback());
    for (const auto* host : {"0.0.0.0", "::"}) CHECK(address(host).is_wildcard());
    for (const auto* host : {"0.0.0.1", "::1"}) CHECK(!address(host).is_wildcard());
    for (const auto* host : {"223.255.255.1", "127.0.0.1", "2001:db8::1"}) CHECK(address(host).is_unicast());
    for (const auto* host : {"0.0.0.0", "::", "224.0.0.1", "255.255.255.255", "ff02::1"})
        CHECK(!address(host).is_unicast());
    CHECK(!address("192.0.2.1", 0).is_unicast());
}
