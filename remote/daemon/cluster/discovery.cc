#include "remote/daemon/cluster/discovery.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>

#include <algorithm>

namespace omx {
namespace {

// 239.255.71.17 is in the range for local use, and the default time to live keeps beacons on one subnet.
constexpr UdpAddress kGroup{{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 239, 255, 71, 17}, 7116};

std::vector<ip_mreqn> interfaces_of(const UdpAddress& own) {
    std::vector<ip_mreqn> found;
    ifaddrs* all = nullptr;
    if (getifaddrs(&all) < 0) return found;
    for (const auto* each = all; each; each = each->ifa_next) {
        if (!each->ifa_addr || each->ifa_addr->sa_family != AF_INET || !(each->ifa_flags & IFF_UP)) continue;
        ip_mreqn request{.imr_multiaddr = {},
                         .imr_address = reinterpret_cast<const sockaddr_in*>(each->ifa_addr)->sin_addr,
                         .imr_ifindex = static_cast<int>(if_nametoindex(each->ifa_name))};
        std::memcpy(&request.imr_multiaddr, &kGroup.ip[12], sizeof request.imr_multiaddr);
        bool is_ours = own.is_wildcard()   ? each->ifa_flags & (IFF_MULTICAST | IFF_LOOPBACK)
                       : own.is_loopback() ? each->ifa_flags & IFF_LOOPBACK
                                           : std::memcmp(&request.imr_address, &own.ip[12], 4) == 0;
        if (is_ours) found.push_back(request);
    }
    freeifaddrs(all);
    return found;
}

}  // namespace

Discovery::Discovery(Loop& loop, bool own_user_only, const GossipSocket& gossip, const UdpAddress& own,
                     Membership& membership)
    : socket_(loop, own_user_only, std::bind_front(&Discovery::on_beacon, this)),
      gossip_(gossip),
      own_(own),
      membership_(membership) {}

Status Discovery::start(GossipSeal* seal) {
    if (seal) socket_.use_seal(*seal);
    if (!own_.is_v4() && !own_.is_wildcard()) return fail("--discover needs an IPv4 address: use --join with IPv6");
    OMX_TRY(socket_.bind(kGroup.endpoint(AF_INET).value_or(Endpoint{})));
    int other_groups = 0;
    setsockopt(socket_.fd(), IPPROTO_IP, IP_MULTICAST_ALL, &other_groups, sizeof other_groups);
    return {};
}

void Discovery::tick(double now) {
    now_ = now;
    // Every member hears every beacon, so the interval grows with the cluster and their sum stays the same.
    auto live = std::ranges::count_if(membership_.peers(), [&](auto& peer) { return membership_.is_fresh(peer, now); });
    if (now < last_beacon_ + jitter_ * 2 * static_cast<double>(live + 1)) return;
    last_beacon_ = now;
    jitter_ = std::uniform_real_distribution(0.5, 1.5)(random_);
    for (const auto& interface : interfaces_of(own_)) {
        // Joining again is harmless, and covers an interface that has come up since.
        setsockopt(socket_.fd(), IPPROTO_IP, IP_ADD_MEMBERSHIP, &interface, sizeof interface);
        if (setsockopt(gossip_.fd(), IPPROTO_IP, IP_MULTICAST_IF, &interface, sizeof interface) == 0)
            membership_.probe(kGroup, now);
    }
}

void Discovery::on_beacon(const Datagram& beacon, const UdpAddress& from) {
    constexpr size_t kAnswers = 8;  // About so many members answer a newcomer.
    const auto* known = membership_.find(beacon.sender);
    if (known && membership_.is_fresh(*known, now_)) return;
    if (random_() % (membership_.peers().size() + 1) < kAnswers) membership_.probe(from, now_);
}

}  // namespace omx
