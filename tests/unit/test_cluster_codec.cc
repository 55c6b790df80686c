#include <doctest/doctest.h>

#include <algorithm>
#include <limits>
#include <random>

#include "protocol/cluster/daemon_messages.h"
#include "protocol/cluster/datagram.h"

using namespace omx;

namespace {

constexpr float kNan = std::numeric_limits<float>::quiet_NaN(), kInfinity = std::numeric_limits<float>::infinity();

template <class T>
std::optional<T> decoded(View bytes) {
    Reader in(bytes);
    T value{};
    codec::get(in, value);
    return in.finished() ? std::optional(value) : std::nullopt;
}

// The encoder lets no NaN through, so a test has to put it in place of another number.
Bytes with_float(Bytes bytes, float old, float value) {
    auto found = std::ranges::search(bytes, to_bytes(old));
    REQUIRE(!found.empty());
    std::memcpy(&found.front(), &value, sizeof value);
    return bytes;
}

std::vector<GossipEntry> entries(size_t count) {
    return {count, {.id = 9, .address = {.ip = {0x20, 0x01, 0x0d, 0xb8}, .port = 7117}, .age = 3, .load = {.load = 2}}};
}

Datagram largest(Datagram::Body body) {
    return {7,
            {.load = 2.5F, .outside = 1, .cpus = 4, .guests = 1, .free_mib = 100, .leaving = true},
            {.name = std::string(kMaxNodeNameBytes, 'n'), .pid_max = 5},
            std::move(body)};
}

std::vector<Datagram> largest_datagrams() {
    return {largest(Gossip{1, entries(kMaxGossipEntries)}),
            largest(GossipProbe{2}),
            largest(GossipReply{3, entries(kMaxGossipEntries)}),
            largest(Claim{4, true, kMaxClaimDemand, 2, 3, 4, true, 5, 6, std::string(kMaxClaimTextBytes, 't')}),
            largest(ClaimVerdict{5, true}),
            largest(Settlement{6, true}),
            largest(VersionNote{std::string(kMaxVersionBytes, '1'), true})};
}

std::vector<DaemonMessage> daemon_messages() {
    return {{Report{{{.pid = 1, .program = "/bin/a", .node = "b", .usage = {1, 2, 3, 4, 5}}, {.pid = 2}}}},
            {Proposal{1, 2, "node"}},
            {MoveOutcome{1, "error", true, 2, 3}},
            {NodesQuery{}},
            {NodeList{{{.name = "a", .is_home = true, .load = 2}}}},
            {WhyQuery{5}},
            {NodeCommand{"block"}},
            {NodeStatus{.name = "a", .rows = {{1, 2, "owner"}}}},
            {EventList{{{1, "program"}}}},
            {Explanation{.known = true, .group = {1, 2}, .passed_over = {{"a", "b", 1, 2}}}}};
}

bool is_accepted(const Datagram& datagram) { return Datagram::decode(datagram.encode()).has_value(); }

}  // namespace

TEST_CASE("the cluster codec writes fields in order, little-endian and without padding") {
    constexpr std::array<uint8_t, 19> kExpected{2, 1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 'a', 'b', 0};
    CHECK(std::ranges::equal(to_bytes(Proposal{0x102, 3, "ab"}), std::as_bytes(std::span(kExpected))));
}

TEST_CASE("the cluster codec keeps measurements finite and not negative") {
    for (float bad : {kNan, -1.0F, -kInfinity}) CHECK(decoded<float>(to_bytes(bad)) == 0.0F);
    CHECK(decoded<float>(to_bytes(kInfinity)) == codec::kMaxMeasure);
    for (float bad : {kNan, -1.0F, kInfinity, 2 * codec::kMaxMeasure}) {
        CHECK(!decoded<float>(with_float(to_bytes(1.0F), 1, bad)));
        CHECK(!Datagram::decode(with_float(largest(GossipProbe{}).encode(), 2.5F, bad)));
        CHECK(!DaemonMessage::decode(with_float(to_bytes(DaemonMessage{MoveOutcome{.seconds = 2.5F}}), 2.5F, bad)));
    }
}

TEST_CASE("the cluster codec bounds text and makes it printable") {
    std::string too_long(codec::kMaxTextBytes + 1, 'x');
    CHECK(decoded<std::string>(to_bytes(std::string("a\x1b"))) == "a?");
    CHECK(decoded<std::string>(to_bytes(too_long)) == too_long.substr(1));
    Bytes bytes;
    Writer(bytes).text(too_long);
    CHECK(!decoded<std::string>(bytes));
}

TEST_CASE("the cluster codec refuses a count or an alternative that is not there") {
    CHECK(!decoded<std::vector<uint64_t>>(to_bytes(UINT32_MAX)));
    using Either = std::variant<NodesQuery, WhyQuery>;
    CHECK(decoded<Either>(to_bytes(uint8_t{0})).has_value());
    CHECK(!decoded<Either>(to_bytes(uint8_t{2})));
}

TEST_CASE("the largest datagram of each kind fits, and is accepted only at its exact length") {
    for (const auto& datagram : largest_datagrams()) {
        CAPTURE(datagram.body.index());
        auto bytes = datagram.encode();
        CHECK(bytes.size() <= 1400);
        CHECK(Datagram::decode(bytes).value_or(Datagram()).encode() == bytes);
        for (size_t size = 0; size < bytes.size(); size++) REQUIRE(!Datagram::decode(View(bytes).first(size)));
        bytes.emplace_back();
        CHECK(!Datagram::decode(bytes));
    }
}

TEST_CASE("the smallest gossip is no smaller than the largest reply") {
    Datagram smallest{.sender = 1, .body = Gossip()};
    CHECK(is_accepted(smallest));
    CHECK(smallest.encode().size() >= largest(GossipReply{1, entries(kMaxGossipEntries)}).encode().size());
}

TEST_CASE("a datagram of another protocol or version is refused") {
    for (size_t at : {0, 4}) {
        auto bytes = largest(GossipProbe{}).encode();
        bytes[at] ^= std::byte{0x40};
        CHECK(!Datagram::decode(bytes));
    }
}

TEST_CASE("an implausible datagram is refused") {
    Datagram datagram{.sender = 1, .body = GossipReply{1, entries(1)}};
    REQUIRE(is_accepted(datagram));
    auto& entry = std::get<GossipReply>(datagram.body).entries.front();
    SUBCASE("no sender") { datagram.sender = 0; }
    SUBCASE("no CPU") { datagram.load.cpus = 0; }
    SUBCASE("no speed") { datagram.load.speed = 0; }
    SUBCASE("a huge load") { datagram.load.load = 1e9F; }
    SUBCASE("a long name") { datagram.description.name.assign(kMaxNodeNameBytes + 1, 'n'); }
    SUBCASE("an entry without an id") { entry.id = 0; }
    SUBCASE("an entry without a CPU") { entry.load.cpus = 0; }
    SUBCASE("an entry with a multicast address") { entry.address.ip[0] = 0xff; }
    SUBCASE("too many entries") { datagram.body = Gossip{1, entries(kMaxGossipEntries + 1)}; }
    SUBCASE("a huge claim") { datagram.body = Claim{.demand = kMaxClaimDemand + 1}; }
    SUBCASE("a claim with a long text") { datagram.body = Claim{.text = std::string(kMaxClaimTextBytes + 1, 't')}; }
    CHECK(!is_accepted(datagram));
}

TEST_CASE("a daemon message of each kind is accepted only at its exact length") {
    for (const auto& message : daemon_messages()) {
        CAPTURE(message.body.index());
        auto bytes = to_bytes(message);
        auto again = DaemonMessage::decode(bytes);
        REQUIRE(again.has_value());
        CHECK(to_bytes(*again) == bytes);
        for (size_t size = 0; size < bytes.size(); size++) REQUIRE(!DaemonMessage::decode(View(bytes).first(size)));
        bytes.emplace_back();
        CHECK(!DaemonMessage::decode(bytes));
    }
}

TEST_CASE("a daemon message of another release names the remedy") {
    auto bytes = to_bytes(DaemonMessage{NodesQuery{}});
    bytes[0] ^= std::byte{0x40};
    auto refused = DaemonMessage::decode(bytes);
    REQUIRE(!refused);
    CHECK(refused.error().what.contains("restart"));
}

TEST_CASE("random bytes behind a valid header are neither a datagram nor a report") {
    std::mt19937 random(1);
    auto with_noise = [&](Bytes bytes, size_t header) {
        bytes.resize(header);
        for (auto left = 8 + random() % 1500; left > 0; left--) bytes.push_back(static_cast<std::byte>(random()));
        return bytes;
    };
    for (int round = 0; round < 200; round++) {
        REQUIRE(!Datagram::decode(with_noise(largest(GossipProbe{}).encode(), 6)));
        REQUIRE(!DaemonMessage::decode(with_noise(to_bytes(DaemonMessage{Report{}}), 3)));
    }
}
