// Who connects to a node is looked at before anybody takes him in; and sockets find their way into a session.
#include "remote/daemon/gate/newcomers.h"
#include "protocol/transport/pass_socket.h"
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/socket.h>

using namespace omx;

namespace {

struct Pair {
    UniqueFd a, b;
    explicit Pair(int type = SOCK_STREAM) {
        int fds[2];
        REQUIRE(socketpair(AF_UNIX, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, fds) == 0);
        a.reset(fds[0]);
        b.reset(fds[1]);
    }
};

Bytes frame(FrameType type, const Bytes& body, uint16_t seen = 0) {
    Bytes out;
    Writer w(out);
    w.put(FrameHeader{static_cast<uint32_t>(body.size()), static_cast<uint16_t>(type), seen, 0});
    w.raw(body.data(), body.size());
    return out;
}
Bytes rejoin_frame() { return frame(FrameType::rejoin, to_bytes(JoinHello{.token = {7}, .number = 99})); }
void write(const UniqueFd& fd, View bytes) {
    REQUIRE(::send(fd.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(bytes.size()));
}
bool closed(const UniqueFd& fd) {
    char byte;
    return recv(fd.get(), &byte, 1, MSG_PEEK) == 0 || errno == ECONNRESET;
}

struct Door {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::vector<std::pair<UniqueFd, FirstFrame>> let_in;
    Newcomers newcomers;
    explicit Door(std::chrono::milliseconds patience = Newcomers::kPatience)
        : newcomers(*loop, [this](UniqueFd s, FirstFrame f) { let_in.emplace_back(std::move(s), f); }, patience) {}
    void turn() { REQUIRE(loop->run_once(0)); }
    void turn_until(auto is_done) {
        for (auto deadline = deadline_in(std::chrono::seconds(10)); !is_done();) {
            REQUIRE_FALSE(has_passed(deadline));
            REQUIRE(loop->run_once(100'000));
        }
    }
};

}  // namespace

TEST_CASE("newcomers: the first frame is seen without being read") {
    auto seen = [](const Bytes& bytes) {
        Pair p;
        if (!bytes.empty()) write(p.b, bytes);
        auto first = peek_first_frame(p.a.get());
        CHECK(peek_first_frame(p.a.get()) == first);
        return first;
    };
    auto rejoin = rejoin_frame(), hello = frame(FrameType::hello, to_bytes(Hello{}));
    CHECK(seen({}) == FirstFrame::nothing);
    CHECK(seen(hello) == FirstFrame::hello);
    CHECK(seen(rejoin) == FirstFrame::rejoin);
    for (size_t n = 1; n < rejoin.size(); ++n) CHECK(seen({rejoin.begin(), rejoin.begin() + n}) == FirstFrame::part);
    CHECK(seen({hello.begin(), hello.end() - 1}) == FirstFrame::part);
    CHECK(seen(frame(FrameType::hello, Bytes(kMaxHelloBytes))) == FirstFrame::hello);
    CHECK(seen(frame(FrameType::hello, Bytes(kMaxHelloBytes + 1))) == FirstFrame::long_hello);
    CHECK(seen({hello.begin(), hello.begin() + 15}) == FirstFrame::part);
    CHECK(seen(frame(FrameType::join_peer, to_bytes(JoinHello{}))) == FirstFrame::join_peer);
    CHECK(seen(frame(FrameType::call, {})) == FirstFrame::nonsense);
    CHECK(seen(frame(FrameType::rejoin, Bytes(27))) == FirstFrame::nonsense);
    CHECK(seen(frame(FrameType::hello, {}, 1)) == FirstFrame::nonsense);
    CHECK(seen(Bytes(100, std::byte{'G'})) == FirstFrame::nonsense);
    Pair p;
    p.b.reset();
    CHECK(peek_first_frame(p.a.get()) == FirstFrame::nonsense);
}

TEST_CASE("newcomers: a rejoin's beginning is read exactly, hello stays unread") {
    Pair p;
    auto bytes = rejoin_frame();
    bytes.push_back(std::byte{'x'});
    write(p.b, bytes);
    auto hello = read_join_hello(p.a.get());
    REQUIRE(hello);
    CHECK(hello->number == 99);
    CHECK(hello->token == SessionToken{7});
    char rest[10];
    CHECK(recv(p.a.get(), rest, sizeof rest, 0) == 1);
    CHECK_FALSE(read_join_hello(p.a.get()));

    Door door;
    Pair q;
    write(q.b, frame(FrameType::hello, to_bytes(Hello{})));
    door.newcomers.add(std::move(q.a));      // at once, without a turn of the loop
    REQUIRE(door.let_in.size() == 1);
    CHECK(door.let_in[0].second == FirstFrame::hello);
    CHECK(peek_first_frame(door.let_in[0].first.get()) == FirstFrame::hello);
}

TEST_CASE("newcomers: who comes late or in pieces is let in, who talks nonsense is not") {
    Door door;
    Pair late, pieces, nonsense;
    for (auto* p : {&late, &pieces, &nonsense}) door.newcomers.add(std::move(p->a));
    CHECK(door.let_in.empty());
    write(late.b, rejoin_frame());
    door.turn_until([&] { return door.let_in.size() == 1; });
    CHECK(door.let_in[0].second == FirstFrame::rejoin);

    auto bytes = rejoin_frame();
    write(pieces.b, View(bytes).first(20));
    door.turn();
    int busy_turns = 0;                                   // it is readable all the time, which must not make the loop spin
    while (busy_turns < 100 && *door.loop->run_once(0)) busy_turns++;
    CHECK(busy_turns < 100);
    write(pieces.b, View(bytes).subspan(20));
    door.turn_until([&] { return door.let_in.size() == 2; });

    write(nonsense.b, Bytes(50, std::byte{0xff}));
    CHECK_FALSE(closed(nonsense.b));
    door.turn();
    CHECK(closed(nonsense.b));
    CHECK(door.let_in.size() == 2);
}

TEST_CASE("newcomers: the silent ones have to go, after a time or for others") {
    Door door(std::chrono::milliseconds(30));
    Pair silent;
    door.newcomers.add(std::move(silent.a));
    CHECK_FALSE(has_hung_up(silent.b.get()));
    door.turn_until([&] { return has_hung_up(silent.b.get()); });

    std::vector<Pair> many(Newcomers::kMost + 2);
    for (auto& p : many) door.newcomers.add(std::move(p.a));
    CHECK(closed(many[0].b));
    CHECK(closed(many[1].b));
    CHECK_FALSE(closed(many[2].b));
    CHECK_FALSE(closed(many.back().b));
}

TEST_CASE("newcomers: a connection that ends within its first frame is dropped at once") {
    Door door(std::chrono::hours(1));
    Pair cut;
    auto rejoin = rejoin_frame();
    write(cut.b, View(rejoin).first(5));
    door.newcomers.add(std::move(cut.a));
    door.turn();
    CHECK_FALSE(has_hung_up(cut.b.get()));
    shutdown(cut.b.get(), SHUT_WR);
    door.turn_until([&] { return has_hung_up(cut.b.get()); });
    CHECK(door.let_in.empty());
}

TEST_CASE("a passed socket takes its number along") {
    Pair door(SOCK_SEQPACKET), passed;
    REQUIRE(pass_socket(door.a.get(), passed.a.get(), 1ull << 40));
    REQUIRE(pass_socket(door.a.get(), passed.a.get()));
    auto first = take_socket(door.b.get()), second = take_socket(door.b.get());
    CHECK(first.number == 1ull << 40);
    CHECK(second.number == 0);
    CHECK_FALSE(first.gone);
    REQUIRE(first.socket);
    write(passed.b, View(Bytes(1)));
    char byte;
    CHECK(recv(first.socket.get(), &byte, 1, 0) == 1);
    REQUIRE(pass_socket(door.a.get(), -1, 7, Joins::peer_out));
    auto none = take_socket(door.b.get());
    CHECK_FALSE(none.socket);
    CHECK_FALSE(none.gone);
    CHECK(none.number == 7);
    CHECK(none.as == Joins::peer_out);
    bool full = false;      // never waits for a receiver that takes nothing
    for (int i = 0; i < 100'000 && !full; ++i) full = !pass_socket(door.a.get(), passed.a.get(), 1);
    CHECK(full);
    while (!take_socket(door.b.get()).gone) door.a.reset();
}
