// Authenticates the datagrams between members, and spreads revocations (docs/internals/security.md). It owns this
// daemon's gossip key and what it has accepted from each peer. It does no I/O and reads no clock.
#pragma once
#include <functional>
#include <map>

#include "protocol/security/admission.h"
#include "protocol/transport/udp_address.h"

namespace omx {

// Says that a member's daemon signs with this key until it ends. The daemon never sees the member's own key.
struct GossipCredential {
    Admission admission;
    PublicKey key{};
    Signature signature{};

    static GossipCredential make(const MemberIdentity&, const PublicKey& gossip_key);
    [[nodiscard]] bool is_from(const PublicKey& cluster) const;
};

class GossipSeal {
public:
    static constexpr size_t kMaxBytes = 2048, kMaxPeers = 8192;
    // Signature checks a second, for senders that are known and for others.
    static constexpr double kKnownPerSecond = 2000, kUnknownPerSecond = 200;
    // The same for removed members, which get their revocation as the only answer.
    static constexpr double kRemovedPerSecond = 20;

    struct Hooks {
        std::function<void(const UdpAddress&, View)> send;
        // At the first fresh datagram from a daemon.
        std::function<void(const Admission&, const UdpAddress&)> met;
        std::function<void(std::span<const Revocation>)> learned;
    };
    struct Opened {
        Bytes payload;
        MemberRole role;
    };

    GossipSeal(SigningKey key, GossipCredential credential, const PublicKey& cluster, Hooks hooks);

    void send(const UdpAddress& to, View payload);
    // Empty unless a member has made it for this run of this daemon, and it has not come before.
    std::optional<Opened> open(View, const UdpAddress& from, double now);
    // For a multicast beacon, which cannot name its receiver. It may be a replay, so it must only lead to a probe.
    std::optional<Opened> open_beacon(View, double now);
    void add_revocations(std::span<const Revocation>);

private:
    enum class Kind : uint8_t { payload, introduction, revocations };
    struct Envelope;
    struct Sender {
        Bytes credential;
        UdpAddress address;
        uint64_t counter = 0;
        double revocations_sent = -1e9;
    };
    struct Route {
        uint64_t run = 0;
        Bytes last;  // It is sent again if the receiver turns out to have another run.
    };
    struct Budget {
        double checks = 0, at = -1e9;
        bool spend(double per_second, double now);
    };

    void seal(const UdpAddress& to, uint64_t run, Kind, View payload);
    [[nodiscard]] const Revocation* revocation_of(const GossipCredential&) const;
    // It also passes the datagram of a removed member.
    std::optional<Envelope> verify(View, double now);
    void on_introduction(const Envelope&);
    void on_revocations(const Envelope&);
    void send_revocations(const UdpAddress& to, uint64_t run);

    SigningKey key_;
    GossipCredential credential_;
    PublicKey cluster_;
    Hooks hooks_;
    uint64_t run_, counter_ = 0;
    std::map<PublicKey, Sender> senders_;
    std::map<UdpAddress, Route> routes_;
    std::vector<Revocation> revocations_;
    uint64_t revocations_digest_ = 0;
    Budget known_, unknown_, removed_;
};

}  // namespace omx
