// What daemons, commands and members of different releases exchange or store must not change without a new version.
#include "policy/files/policy_files.h"
#include "policy/rules/keys.h"
#include "protocol/cluster/daemon_messages.h"
#include "protocol/cluster/datagram.h"
#include "protocol/recovery/messages.h"
#include "protocol/security/admin_request.h"
#include "protocol/security/gossip_seal.h"
#include "protocol/security/voucher.h"
#include "supervisor/cli/members/member_change.h"
#include "tests/unit/filled_message.h"
#include "tests/unit/recording.h"

using namespace omx;

namespace {

SigningKey fixed_key(uint8_t number) { return SigningKey::from({number}).value(); }

MemberIdentity fixed_member() {
    auto cluster = fixed_key(1), own = fixed_key(2);
    return {own, cluster.public_key(), Admission::make(cluster, own.public_key(), MemberRole::node, "lab1")};
}

}  // namespace

TEST_CASE("the daemon's messages are as they were recorded") {
    Recording recording("daemon-messages-v2.txt");
    for_each_filled<decltype(DaemonMessage::body)>(
        [&](size_t index, const auto& body) { recording.check(std::to_string(index), DaemonMessage{body}); });
    CHECK(recording.is_used_up());
}

TEST_CASE("the messages about checkpoints are as they were recorded") {
    Recording recording("checkpoint-messages-v1.txt");
    auto check = [&]<class Variant>(const char* side, size_t index, const Variant& message) {
        Bytes body;
        codec::append(body, message);
        recording.check_bytes(side + std::to_string(index), body);
    };
    for_each_filled<checkpoint::FromHome>([&](size_t index, const auto& message) { check("home", index, message); });
    for_each_filled<checkpoint::FromNode>([&](size_t index, const auto& message) { check("node", index, message); });
    recording.check_bytes("status", to_bytes(filled_message<checkpoint::ProtectionStatus>()));
    CHECK(recording.is_used_up());
}

TEST_CASE("gossip is as it was recorded") {
    Recording recording("gossip-v2.txt");
    for_each_filled<Datagram::Body>([&](size_t index, const auto& body) {
        auto datagram = filled_message<Datagram>();
        datagram.body = body;
        auto bytes = datagram.encode(Datagram::Padding::none);
        recording.check_bytes(std::to_string(index), bytes);
        CHECK(Datagram::decode(bytes, Datagram::Padding::none));
    });
    auto member = fixed_member();
    GossipSeal receiver(fixed_key(4), GossipCredential::make(member, fixed_key(4).public_key()), member.cluster, {});
    auto opened = receiver.open_beacon(recording.take("sealed"), 0);
    CHECK((opened && opened->payload == to_bytes(uint32_t{7117})));
    CHECK(recording.is_used_up());
}

TEST_CASE("what members say to a gate is as it was recorded") {
    Recording recording("gate-messages-v1.txt");
    recording.check_bytes("join", to_bytes(filled_message<JoinRequest>()));
    recording.check_bytes("voucher", to_bytes(Voucher::make(fixed_member(), 1000, {5})));
    recording.check_bytes("voucher-request", to_bytes(filled_message<VoucherRequest>()));
    recording.check_bytes("voucher-answer", to_bytes(filled_message<VoucherAnswer>()));
    recording.check_bytes("order", to_bytes(AdminRequest::make({"expel", true}, fixed_key(1), {5})));
    CHECK(recording.is_used_up());
}

TEST_CASE("what commands and members' machines exchange is as it was recorded") {
    Recording recording("member-changes-v1.txt");
    SshChangeRequest request{.member = {7}, .change = {NodeChange::Action::leave, StuckGuests::end}};
    recording.check_bytes("ssh-request", to_bytes(request));
    recording.check_bytes("guest", to_bytes(filled_message<GuestRow>()));
    CHECK(recording.is_used_up());
}

TEST_CASE("an order counts only with the cluster key's signature, and on its own connection") {
    auto cluster = fixed_key(1).public_key();
    auto request = AdminRequest::make({"status"}, fixed_key(1), {5});
    CHECK(request.is_from(cluster, {5}));
    CHECK_FALSE(request.is_from(cluster, {6}));
    CHECK_FALSE(AdminRequest::make({"status"}, fixed_member().key, {5}).is_from(cluster, {5}));
    request.order.verb = "expel";
    CHECK_FALSE(request.is_from(cluster, {5}));
}

TEST_CASE("a token is read as it was recorded") {
    std::string text;
    std::ifstream(sample_path("token-v1")) >> text;
    auto token = JoinToken::parse(text);
    CHECK((token && to_bytes(*token) == to_bytes(filled_message<JoinToken>())));
    CHECK(filled_message<JoinToken>().text() == text);
}

TEST_CASE("the sample of a policy has every key, and is valid") {
    auto loaded = load_policy_from(sample_path("policy-v1-every-key.toml"));
    REQUIRE_MESSAGE(loaded.mistake.empty(), loaded.mistake);
    const auto& file = loaded.policy.user;
    for (const auto& key : policy_keys())
        CHECK_MESSAGE((file.top.find(key.name) || file.node.find(key.name) || file.programs.at(0).find(key.name)),
                      key.name);
    CHECK(file.node.number("max-memory") == 16ULL << 30);
    CHECK(loaded.policy.allows_richer_cpus());
}
