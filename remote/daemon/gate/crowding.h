// Chooses which unauthenticated connection to drop when too many wait.
#pragma once
#include <sys/socket.h>

#include <algorithm>
#include <map>

#include "protocol/transport/udp_address.h"

namespace omx {

using Origin = std::array<uint8_t, 16>;

// The peer's IPv4 address, or the first half of its IPv6 address, because one host can use all of the second half.
inline Origin origin_of(int socket) {
    const auto peer = Endpoint::of(socket, getpeername);
    if (!peer || peer->family() == AF_UNIX) return {};
    auto address = UdpAddress::of(*peer);
    if (!address.is_v4()) std::fill(address.ip.begin() + 8, address.ip.end(), 0);
    return address.ip;
}

// The oldest connection of the origin that has the most, so that a flood displaces only itself. `waiting` is ordered by
// age, and its elements have an `origin`.
template <class Waiting>
auto first_to_drop(Waiting& waiting) {
    std::map<Origin, size_t> counts;
    for (const auto& each : waiting) counts[each.origin]++;
    return std::ranges::max_element(waiting, {}, [&](const auto& each) { return counts[each.origin]; });
}

}  // namespace omx
