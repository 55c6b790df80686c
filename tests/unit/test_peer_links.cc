// A peer link opens only between the two holders of a ticket, and only once.
#include <poll.h>

#include <thread>

#include "protocol/transport/pass_socket.h"
#include "remote/links/peers/dialer.h"
#include "remote/links/peers/peer_links.h"
#include "tests/unit/link_pair.h"

using namespace omx;

namespace {

struct PeerEnd {
    std::unique_ptr<PeerLink> peer;
    bool is_open = false, has_ended = false;
    std::vector<uint64_t> frames;

    PeerLink::Handlers handlers() {
        return {[this] { is_open = true; }, [this](const Frame& frame) { frames.push_back(frame.id); },
                [this](const Error&) { has_ended = true; }};
    }
};

// The test plays both daemons.
struct TwoWorkers {
    std::unique_ptr<Loop> loop = Loop::make(LoopKind::epoll).value();
    std::array<UniqueFd, 2> door = LinkPair::sockets();
    PeerLinks near{*loop, door[0].get(), Features::all()}, far{*loop, -1, Features::all()};
    PeerTicket ticket = PeerTicket::make().value();
    PeerAddress address{"192.0.2.1:7117", {3}};
    PeerEnd client, server;

    void connect(PeerEnd& end, const PeerTicket& with) {
        end.peer = near.connect(address, with, end.handlers());
        auto request = take_dial_request(door[1].get()).value();
        CHECK(request.peer == address);
        auto ends = LinkPair::sockets();
        near.on_dialed(std::move(ends[0]), request.ticket);
        far.on_incoming(std::move(ends[1]), request.ticket);
    }
    void accept() { server.peer = far.accept(ticket, server.handlers()); }
    void settle() const {
        while (loop->run_once(0).value()) continue;
    }
    void await_end(const PeerEnd& end) const {
        while (!end.has_ended) REQUIRE(loop->run_once(60'000'000));
    }
};

bool is_closed(const UniqueFd& socket) {
    char next = 0;
    return recv(socket.get(), &next, 1, MSG_DONTWAIT) == 0;
}

}  // namespace

TEST_CASE_FIXTURE(TwoWorkers, "peer links: a connection may come before or after its ticket") {
    SUBCASE("after") { accept(); }
    SUBCASE("before") {}
    connect(client, ticket);
    settle();
    if (!server.peer) accept();
    settle();
    REQUIRE((client.is_open && server.is_open));
    client.peer->link()->send(FrameType::ping, 7, View());
    client.peer.reset();
    await_end(server);
    CHECK(server.frames == std::vector<uint64_t>{7});
}

TEST_CASE_FIXTURE(TwoWorkers, "peer links: a wrong secret is refused, and the right one works once") {
    PeerEnd wrong, second;
    accept();
    connect(wrong, {ticket.id, {1}});
    await_end(wrong);
    CHECK_FALSE((wrong.is_open || server.is_open || server.has_ended));
    connect(client, ticket);
    settle();
    CHECK((client.is_open && server.is_open));
    connect(second, ticket);
    await_end(second);
    CHECK_FALSE((second.is_open || server.has_ended));
}

TEST_CASE_FIXTURE(TwoWorkers, "peer links: a handler may destroy its link") {
    auto handlers = server.handlers();
    handlers.on_frame = [this](const Frame& frame) {
        server.frames.push_back(frame.id);
        server.peer.reset();
    };
    server.peer = far.accept(ticket, handlers);
    connect(client, ticket);
    settle();
    REQUIRE(client.is_open);
    for (uint64_t id : {1U, 2U}) client.peer->link()->send(FrameType::ping, id, View());
    await_end(client);
    CHECK(server.frames.size() == 1);
}

TEST_CASE_FIXTURE(TwoWorkers, "peer links: connections without a ticket are bounded, and can be declined") {
    std::vector<UniqueFd> waiting;
    for (uint64_t id = 0; id <= PeerLinks::kMostPending; id++) {
        auto ends = LinkPair::sockets();
        far.on_incoming(std::move(ends[0]), id);
        waiting.push_back(std::move(ends[1]));
    }
    far.decline(5);
    CHECK((is_closed(waiting[0]) && is_closed(waiting[5])));
    CHECK(std::ranges::count_if(waiting, is_closed) == 2);
}

TEST_CASE_FIXTURE(TwoWorkers, "peer links: an unreachable node is not dialed again at once") {
    client.peer = near.connect(address, ticket, client.handlers());
    near.on_dialed(UniqueFd(), take_dial_request(door[1].get()).value().ticket);
    await_end(client);
    PeerEnd second;
    second.peer = near.connect(address, PeerTicket::make().value(), second.handlers());
    CHECK_FALSE(second.has_ended);
    CHECK_FALSE(take_dial_request(door[1].get()));
    await_end(second);
}

TEST_CASE("peer links: a server that is no node gets only the knock") {
    Address address{.is_unix = true, .host = fmt::format("/tmp/omxsup-dialer-{}", getpid())};
    auto listener = listen_on(address).value();
    auto door = LinkPair::sockets();
    ssize_t heard = 0;
    std::thread server([&] {
        pollfd comes{listener.get(), POLLIN, 0};
        poll(&comes, 1, 60'000);
        UniqueFd socket(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC));
        std::array<char, 100> bytes{};
        send(socket.get(), bytes.data(), sizeof(FrameHeader), MSG_NOSIGNAL);
        heard = recv(socket.get(), bytes.data(), bytes.size(), MSG_WAITALL);
    });
    for (const auto& node : {address.text(), address.text() + "-missing", std::string()}) {
        CHECK(dial({9, {node, {3}}}, door[0].get()));
        auto passed = take_socket(door[1].get());
        CHECK((!passed.socket && passed.as == Joins::peer_out && passed.number == 9));
    }
    server.join();
    unlink(address.host.c_str());
    CHECK(heard == sizeof(FrameHeader));
    send(door[1].get(), "nonsense", 8, 0);
    CHECK_FALSE(take_dial_request(door[0].get()));
}
