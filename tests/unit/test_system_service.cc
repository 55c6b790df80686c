#include <doctest/doctest.h>

#include "protocol/security/voucher.h"
#include "remote/daemon/cluster/client_rights.h"

using namespace omx;

namespace {

constexpr uid_t kDaemon = 999, kAnna = 1001, kBert = 1002;

// Process 1001 is the first user's, process 1002 the second's, and all others have ended.
ClientRights rights_on_a_shared_machine() {
    return {kDaemon, [](int32_t pid) { return pid == 1001 || pid == 1002 ? std::optional<uid_t>(pid) : std::nullopt; }};
}

}  // namespace

TEST_CASE("a voucher counts for one user on one connection") {
    auto cluster = SigningKey::generate().value(), key = SigningKey::generate().value();
    MemberIdentity machine{key, cluster.public_key(),
                           Admission::make(cluster, key.public_key(), MemberRole::node, "m")};
    auto voucher = Voucher::make(machine, kAnna, {1});
    CHECK(voucher.is_for({1}));
    CHECK_FALSE(voucher.is_for({2}));
    voucher.uid = kBert;
    CHECK_FALSE(voucher.is_for({1}));
    machine.key = SigningKey::generate().value();
    CHECK_FALSE(Voucher::make(machine, kAnna, {1}).is_for({1}));
}

TEST_CASE("a user of a system service reports and asks about no other user's processes") {
    auto rights = rights_on_a_shared_machine();
    TaskNews news{.requests = {{.pid = 1001}, {.pid = 1002}}};
    CHECK(std::get<TaskNews>(rights.restricted(kAnna, {news}).body).requests.size() == 1);
    CHECK(std::get<ReportDetails>(rights.restricted(kAnna, {ReportDetails{{{1001, 1002}}}}).body).processes.empty());
    CHECK(std::get<HomeReason>(rights.restricted(kAnna, {HomeReason{1002}}).body).pid == 0);
    CHECK(std::get<GuestNote>(rights.restricted(kAnna, {GuestNote{1001, "lab7"}}).body).node == "lab7");
    CHECK(std::get<GuestNote>(rights.restricted(kAnna, {GuestNote{1002, "lab7"}}).body).node.empty());
    Report both{{{.pid = 1001, .group = 1002}, {.pid = 1002, .group = 1002}}};
    auto kept = std::get<Report>(rights.restricted(kAnna, {both}).body).processes;
    REQUIRE(kept.size() == 1);
    CHECK(kept[0].pid == 1001);
    CHECK(kept[0].group == 1001);
    CHECK(std::get<Report>(rights.restricted(0, {both}).body).processes.size() == 2);
    CHECK(std::get<WhyQuery>(rights.restricted(kBert, {WhyQuery{1001}}).body).pid == 0);
    CHECK(std::get<WhyQuery>(rights.restricted(kAnna, {WhyQuery{1001}}).body).pid == 1001);
}

TEST_CASE("only the user who was asked to make a move tells its outcome") {
    auto rights = rights_on_a_shared_machine();
    rights.note_proposal(kAnna, 7);
    auto is_heard = [&](uid_t user, uint64_t move) {
        return std::holds_alternative<MoveOutcome>(rights.restricted(user, {MoveOutcome{move}}).body);
    };
    CHECK(is_heard(kAnna, 7));
    CHECK_FALSE(is_heard(kBert, 7));
    CHECK_FALSE(is_heard(kAnna, 8));
}
