#include <doctest/doctest.h>

#include <deque>

#include "protocol/security/gossip_seal.h"

using namespace omx;

namespace {

// Daemons whose datagrams wait in one queue.
struct SealedNetwork {
    struct Packet {
        uint16_t from, to;
        Bytes bytes;
    };
    struct Daemon {
        PublicKey member{};
        std::unique_ptr<GossipSeal> seal;
        std::vector<std::string> heard;
        size_t revocations = 0;
    };

    void start(uint16_t port, const SigningKey& admitter) {
        auto key = SigningKey::generate().value(), gossip_key = SigningKey::generate().value();
        MemberIdentity identity{key, cluster.public_key(),
                                Admission::make(admitter, key.public_key(), MemberRole::node, "name")};
        GossipSeal::Hooks hooks{
            [this, port](auto& to, View bytes) { queue.push_back({port, to.port, {bytes.begin(), bytes.end()}}); },
            [](auto&, auto&) {}, [this, port](auto news) { daemons[port].revocations += news.size(); }};
        daemons[port] = {key.public_key(), std::make_unique<GossipSeal>(
                                               gossip_key, GossipCredential::make(identity, gossip_key.public_key()),
                                               cluster.public_key(), hooks)};
    }
    void deliver(const Packet& packet) {
        auto& daemon = daemons.at(packet.to);
        if (auto opened = daemon.seal->open(packet.bytes, {.port = packet.from}, now += 0.01))
            daemon.heard.emplace_back(reinterpret_cast<const char*>(opened->payload.data()), opened->payload.size());
    }
    void settle() {
        for (; !queue.empty(); queue.pop_front()) deliver(record.emplace_back(queue.front()));
    }
    void say(uint16_t from, uint16_t to, std::string_view text) {
        daemons.at(from).seal->send({.port = to}, std::as_bytes(std::span(text)));
        settle();
    }
    SealedNetwork() {
        for (uint16_t port : {1, 2, 3}) start(port, cluster);
    }

    SigningKey cluster = SigningKey::generate().value();
    std::map<uint16_t, Daemon> daemons;
    std::deque<Packet> queue, record;
    double now = 0;
};

using Heard = std::vector<std::string>;

}  // namespace

TEST_CASE_FIXTURE(SealedNetwork, "a sealed datagram arrives once, also at a daemon that has restarted") {
    say(1, 2, "first");
    auto introduced = record.size();
    say(1, 2, "second");
    CHECK(record.size() == introduced + 1);
    CHECK(daemons[2].heard == Heard{"first", "second"});
    start(2, cluster);
    say(1, 2, "third");
    CHECK(daemons[2].heard == Heard{"third"});
}

TEST_CASE_FIXTURE(SealedNetwork, "a replayed datagram is heard by nobody") {
    say(1, 2, "once");
    say(2, 1, "reply");
    auto replay_to = [&, captured = record](uint16_t port) {
        for (const auto& packet : captured) deliver({packet.from, port, packet.bytes});
        settle();
    };
    replay_to(2), replay_to(3);
    CHECK(daemons[2].heard == Heard{"once"});
    CHECK(daemons[3].heard.empty());
    start(2, cluster);
    replay_to(2);
    CHECK(daemons[2].heard.empty());
}

TEST_CASE_FIXTURE(SealedNetwork, "a datagram with any byte changed gets neither a hearing nor an answer") {
    say(1, 2, "first");
    daemons[1].seal->send({.port = 2}, std::as_bytes(std::span("text", 4)));
    auto packet = queue.front();
    queue.clear();
    for (auto& byte : packet.bytes) byte ^= std::byte{1}, deliver(packet), byte ^= std::byte{1};
    CHECK(queue.empty());
    deliver(packet);
    CHECK(daemons[2].heard == Heard{"first", "text"});
}

TEST_CASE_FIXTURE(SealedNetwork, "a stranger's datagram gets no answer") {
    start(4, SigningKey::generate().value());
    say(4, 1, "let me in");
    CHECK(record.size() == 1);
    CHECK(daemons[1].heard.empty());
}

TEST_CASE_FIXTURE(SealedNetwork, "revocations spread with any datagram, but only the cluster key's") {
    auto forger = SigningKey::generate().value();
    std::vector revocations{Revocation::make(cluster, daemons[3].member), Revocation::make(forger, daemons[1].member)};
    for (uint8_t i = 0; i < 25; i++) revocations.push_back(Revocation::make(cluster, PublicKey{i}));
    say(3, 2, "before");
    daemons[1].seal->add_revocations(revocations);
    say(2, 1, "hello");
    CHECK(daemons[2].revocations == 26);
    say(3, 2, "after");
    say(1, 2, "still a member");
    CHECK(daemons[2].heard == Heard{"before", "still a member"});
}

TEST_CASE_FIXTURE(SealedNetwork, "a removed member gets its own revocation and nothing else, and then falls silent") {
    daemons[1].seal->add_revocations(
        std::array{Revocation::make(cluster, PublicKey{9}), Revocation::make(cluster, daemons[3].member)});
    say(3, 1, "still here");
    CHECK(daemons[1].heard.empty());
    CHECK(daemons[3].revocations == 1);
    auto sent = record.size();
    say(3, 2, "anybody?");
    CHECK(record.size() == sent);
    for (int replay = 0; replay < 1000; replay++) daemons[1].seal->open(record.front().bytes, {.port = 3}, now);
    CHECK(static_cast<double>(queue.size()) <= GossipSeal::kRemovedPerSecond);
}
