#include <doctest/doctest.h>
#include <poll.h>
#include <sys/socket.h>

#include "protocol/security/handshakes.h"
#include "tests/unit/link_pair.h"

using namespace omx;

namespace {

constexpr LinkKey kKey{.secret = {1, 2, 3}}, kOtherKey{.secret = {1, 2, 4}};

struct TlsPair {
    std::unique_ptr<TlsChannel> client, server;

    static TlsPair with_secrets(const LinkKey& of_server = kKey, uint64_t its_label = 7) {
        auto [one, other] = LinkPair::sockets();
        return {
            TlsChannel::with_secret(std::move(one), kKey, TlsSide::client, 7, kPatienceSeconds).value(),
            TlsChannel::with_secret(std::move(other), of_server, TlsSide::server, its_label, kPatienceSeconds).value()};
    }
    static TlsPair with_keys(const SigningKey& key, const Admission* shown, const SigningKey& of_server) {
        auto [one, other] = LinkPair::sockets();
        return {
            TlsChannel::with_key(std::move(one), TlsContext::with_key(key, shown).value(), TlsSide::client, kForJob)
                .value(),
            TlsChannel::with_key(std::move(other), TlsContext::with_key(of_server, nullptr).value(), TlsSide::server)
                .value()};
    }
    [[nodiscard]] bool shakes_hands() const {
        for (int turn = 0; turn < 4; turn++) {
            auto first = client->shake_hands(), second = server->shake_hands();
            if (!first || !second) return false;
            if (*first && *second) return true;
        }
        return false;
    }
};

ssize_t send_text(Channel& channel, std::string text) {
    iovec piece{text.data(), text.size()};
    return channel.send(&piece, 1);
}

bool is_readable(const Channel& channel) {
    pollfd readable{channel.fd(), POLLIN, 0};
    return poll(&readable, 1, 0) == 1;
}

// Takes a record off the wire before the server sees it.
std::string intercept(TlsPair& pair, const std::string& text) {
    send_text(*pair.client, text);
    std::string record(1024, '\0');
    record.resize(static_cast<size_t>(recv(pair.server->fd(), record.data(), record.size(), 0)));
    return record;
}

void inject(TlsPair& pair, std::string_view bytes) {
    REQUIRE(write(pair.client->fd(), bytes.data(), bytes.size()) == std::ssize(bytes));
}

}  // namespace

TEST_CASE("a job's handshake needs the same secret and the same label") {
    CHECK(TlsPair::with_secrets().shakes_hands());
    CHECK_FALSE(TlsPair::with_secrets(kOtherKey).shakes_hands());
    CHECK_FALSE(TlsPair::with_secrets(kKey, 8).shakes_hands());
}

TEST_CASE("what follows the gate's line stays in the socket") {
    auto key = SigningKey::generate().value();
    auto pair = TlsPair::with_keys(key, nullptr, key);
    REQUIRE(pair.shakes_hands());
    REQUIRE(send_line(*pair.server, "+"));
    REQUIRE(write(pair.server->fd(), "refusal", 7) == 7);
    std::string line, rest(7, ' ');
    while (!receive_line(*pair.client, line).value()) REQUIRE(is_readable(*pair.client));
    CHECK(read(pair.client->fd(), rest.data(), rest.size()) == 7);
    CHECK(line + rest == "+refusal");
}

TEST_CASE("a server that shows a key cannot stand in for one that knows the secret") {
    auto [one, other] = LinkPair::sockets();
    auto context = TlsContext::with_key(SigningKey::generate().value(), nullptr).value();
    TlsPair pair{TlsChannel::with_secret(std::move(one), kKey, TlsSide::client, 7, kPatienceSeconds).value(),
                 TlsChannel::with_key(std::move(other), context, TlsSide::server).value()};
    REQUIRE(pair.client->shake_hands());
    REQUIRE(pair.server->shake_hands());
    CHECK_FALSE(pair.client->shake_hands());
}

TEST_CASE("an admission counts only with its own key, in its cluster, until it is revoked") {
    auto cluster = SigningKey::generate().value(), member = SigningKey::generate().value(),
         thief = SigningKey::generate().value();
    auto admission = Admission::make(cluster, member.public_key(), MemberRole::submit, "a laptop\n");
    auto seen = [&](const SigningKey& key, const Admission& shown) {
        auto pair = TlsPair::with_keys(key, &shown, cluster);
        REQUIRE(pair.shakes_hands());
        CHECK(pair.client->export_secret().value() == pair.server->export_secret().value());
        return pair.server->peer().value();
    };
    auto peer = seen(member, admission);
    CHECK(peer.admitted_by(cluster.public_key(), {}).value().name == "a-laptop-");
    CHECK_FALSE(peer.admitted_by(thief.public_key(), {}));
    CHECK_FALSE(peer.admitted_by(cluster.public_key(), std::array{Revocation::make(cluster, member.public_key())}));
    CHECK_FALSE(seen(thief, admission).admitted_by(cluster.public_key(), {}));
    admission.role = MemberRole::node;
    CHECK_FALSE(seen(member, admission).admitted_by(cluster.public_key(), {}));
}

TEST_CASE("the socket is readable exactly as long as the channel has something to give") {
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    send_text(*pair.client, "ab");
    send_text(*pair.client, "c");
    for (char wanted : {'a', 'b', 'c'}) {
        char got = 0;
        CHECK(is_readable(*pair.server));
        CHECK(pair.server->receive(&got, 1) == 1);
        CHECK(got == wanted);
    }
    CHECK_FALSE(is_readable(*pair.server));
}

TEST_CASE("a record that is cut at any byte arrives whole, or not at all") {
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    std::array<char, 64> got{};
    for (size_t cut = 1; cut < 26; cut++) {
        auto record = intercept(pair, "text");
        REQUIRE(record.size() == 26);
        inject(pair, record.substr(0, cut));
        CHECK(pair.server->receive(got.data(), got.size()) == -EAGAIN);
        CHECK_FALSE(is_readable(*pair.server));
        inject(pair, record.substr(cut));
        CHECK(pair.server->receive(got.data(), got.size()) == 4);
    }
}

TEST_CASE("a record with a flipped bit, or a repeated one, gives nothing") {
    std::array<char, 64> got{};
    for (size_t at = 0; at < 26; at++) {
        auto pair = TlsPair::with_secrets();
        REQUIRE(pair.shakes_hands());
        auto record = intercept(pair, "text");
        record[at] ^= 1;
        inject(pair, record);
        CHECK(pair.server->receive(got.data(), got.size()) < 0);
    }
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    auto record = intercept(pair, "text");
    inject(pair, record + record);
    CHECK(pair.server->receive(got.data(), got.size()) == 4);
    CHECK(is_readable(*pair.server));
    CHECK(pair.server->receive(got.data(), got.size()) == -EBADMSG);
}

TEST_CASE("a channel goes on across a change of its keys") {
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    size_t arrived = 0;
    for (char got = 0; arrived < 70'000 && send_text(*pair.client, "x") == 1 && pair.server->receive(&got, 1) == 1;)
        arrived++;
    CHECK(arrived == 70'000);
}

TEST_CASE("a link sends what its cipher still holds without another call") {
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    int little = 4096;
    setsockopt(pair.client->fd(), SOL_SOCKET, SO_SNDBUF, &little, sizeof little);
    auto loop = Loop::make(LoopKind::epoll).value();
    Link sender(std::move(pair.client), *loop), receiver(std::move(pair.server), *loop);
    std::vector<Bytes> arrived;
    loop->watch_readable(receiver.fd(), [&] {
        do {
            if (auto frame = receiver.receive().value()) arrived.emplace_back(frame->body.begin(), frame->body.end());
        } while (receiver.has_buffered_frame());
    });
    for (size_t size : {size_t{100'000}, size_t{3'000'000}}) {
        Bytes body(size);
        for (size_t i = 0; i < size; i++) body[i] = static_cast<std::byte>(i * 7 / 3);
        sender.send(FrameType::file_data, 0, View(body), Link::Priority::bulk);
        for (arrived.clear(); arrived.empty();) REQUIRE(loop->run_once(10'000'000).value());
        CHECK(arrived.front() == body);
    }
    loop->unwatch_readable(receiver.fd());
}

TEST_CASE("bytes count as sent if the socket fails while they leave") {
    auto pair = TlsPair::with_secrets();
    REQUIRE(pair.shakes_hands());
    pair.server.reset();
    CHECK(send_text(*pair.client, "a frame") == 7);
    CHECK(send_text(*pair.client, "the next one") == -EPIPE);
}
