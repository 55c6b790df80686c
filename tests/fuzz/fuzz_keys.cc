// Feeds broken key files, tokens and sealed datagrams to their decoders.
// fuzz_keys SECONDS [SEED]
#include <chrono>
#include <cstdio>
#include <random>

#include "protocol/security/admin_request.h"
#include "protocol/security/gossip_seal.h"
#include "protocol/security/handshakes.h"
#include "protocol/security/hex.h"
#include "protocol/security/voucher.h"
#include "supervisor/cli/members/member_change.h"

using namespace omx;

namespace {

template <class Text>
Text damaged(Text text, std::mt19937_64& random) {
    for (auto changes = 1 + random() % 4; changes > 0 && !text.empty(); changes--) {
        auto at = text.begin() + static_cast<ptrdiff_t>(random() % text.size());
        auto value = static_cast<Text::value_type>(random() % 2 ? random() : "0f\n\r \xff"[random() % 6]);
        auto how = random() % 8;
        if (how == 0)
            text.erase(at, text.end());
        else if (how == 1)
            text.insert(at, value);
        else
            *at = value;
    }
    return text;
}

void require(bool holds, const char* what) {
    if (holds) return;
    std::fprintf(stderr, "fuzz_keys: %s\n", what);
    std::abort();
}

void fuzz(double seconds, uint64_t seed) {
    std::mt19937_64 random(seed);
    auto cluster = SigningKey::from({1}).value(), member = SigningKey::from({2}).value();
    MemberIdentity identity{member, cluster.public_key(),
                            Admission::make(cluster, member.public_key(), MemberRole::node, "name")};
    std::vector<Bytes> sent;
    auto seal_with = [&](uint8_t number) {
        auto key = SigningKey::from({number}).value();
        return GossipSeal(key, GossipCredential::make(identity, key.public_key()), cluster.public_key(),
                          {[&](auto&, View bytes) { sent.emplace_back(bytes.begin(), bytes.end()); },
                           [](auto&, auto&) {}, [](auto) {}});
    };
    auto sender = seal_with(3), receiver = seal_with(4);
    sender.send({}, to_bytes(identity.admission));
    const auto datagram = sent.at(0);
    const auto file = "omxsup members 1\n" + to_hex(identity.admission) + "\n";
    const auto order = AdminRequest::make({"expel"}, cluster, {5});
    const auto voucher = Voucher::make(identity, 1000, {5});
    auto end = std::chrono::steady_clock::now() + std::chrono::duration<double>(seconds);
    for (uint64_t turn = 0; std::chrono::steady_clock::now() < end; turn++) {
        auto bytes = damaged(datagram, random);
        require(bytes == datagram || !receiver.open_beacon(bytes, static_cast<double>(turn)),
                "a changed datagram is accepted");
        for (const auto& line : PrivateFile::parse(damaged(file, random), "members").value_or(PrivateFile::Lines())) {
            auto admission = from_hex<Admission>(line);
            bool is_changed = admission && to_bytes(*admission) != to_bytes(identity.admission);
            require(!is_changed || !admission->is_from(cluster.public_key()), "a changed admission is accepted");
        }
        if (auto token = JoinToken::parse(damaged(JoinToken{}.text(), random)))
            require(JoinToken::parse(token->text()).has_value(), "a token is not read back");
        if (auto changed = from_hex<Voucher>(damaged(to_hex(voucher), random)))
            require(changed->uid == voucher.uid || !changed->is_for({5}), "a voucher for another user is accepted");
        from_bytes<VoucherRequest>(damaged(to_bytes(VoucherRequest{.address = "node:7117"}), random));
        if (auto changed = from_hex<AdminRequest>(damaged(to_hex(order), random)))
            require(to_bytes(*changed) == to_bytes(order) || !changed->is_from(cluster.public_key(), {5}),
                    "a changed order is accepted");
        from_hex<SshChangeRequest>(damaged(to_hex(SshChangeRequest{}), random));
        if (auto guest = from_hex<GuestRow>(damaged(to_hex(GuestRow{.owner = "ann@lab1", .command = "make"}), random)))
            require(printable(guest->command, BidiControls::keep) == guest->command,
                    "a guest's command has a control character");
        from_hex<JoinRequest>(damaged(to_hex(JoinRequest{{}, "name"}), random));
    }
}

}  // namespace

int main(int argc, char** argv) try {
    uint64_t seed = argc > 2 ? std::strtoull(argv[2], nullptr, 10) : std::random_device()();
    std::printf("seed %lu\n", seed);
    std::fflush(stdout);
    fuzz(argc > 1 ? std::strtod(argv[1], nullptr) : 1, seed);
} catch (const std::exception& error) {
    require(false, error.what());
}
