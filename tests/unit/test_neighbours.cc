// The way from a session to one on another node: it leads there and nowhere else.
#include "remote/peers/neighbours.h"
#include "protocol/transport/pass_socket.h"
#include <doctest/doctest.h>
#include <filesystem>
#include <poll.h>
#include <sys/socket.h>
#include <thread>

using namespace omx;

namespace {

// Somebody who listens, and answers whoever connects.
struct Listener {
    std::string path = fmt::format("{}/omxsup-neighbour-{}", std::filesystem::temp_directory_path().string(), getpid());
    Address address{.is_unix = true, .host = path};
    UniqueFd socket = *listen_on(address);
    ~Listener() { std::filesystem::remove(path); }

    // Gives what has come first.
    Bytes answer(const Bytes& with) {
        pollfd comes{socket.get(), POLLIN, 0};
        REQUIRE(poll(&comes, 1, 5000) == 1);
        UniqueFd peer(accept4(socket.get(), nullptr, nullptr, SOCK_CLOEXEC));
        Bytes first(100);
        first.resize(static_cast<size_t>(std::max<ssize_t>(recv(peer.get(), first.data(), first.size(), 0), 0)));
        REQUIRE(send(peer.get(), with.data(), with.size(), MSG_NOSIGNAL) == std::ssize(with));
        return first;
    }
};

struct SideDoor {
    UniqueFd daemons, workers;
    SideDoor() {
        int fds[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) == 0);
        daemons.reset(fds[0]), workers.reset(fds[1]);
    }
};

}  // namespace

TEST_CASE("neighbours: a worker gets the connection that it has asked for") {
    Listener node;
    SideDoor door;
    REQUIRE(ask_for_neighbour(door.workers.get(), {HomePid(9), {3}, node.address.text()}));
    auto wish = take_wish(door.daemons.get());
    REQUIRE(wish);
    Bytes hello;
    auto answer = whole_frame(FrameType::rejoined, Rejoined{});
    auto length = answer.size();
    answer.push_back(std::byte{42});                       // of the next frame: it stays for the worker
    std::thread other([&] { hello = node.answer(answer); });
    CHECK(introduce(*wish, door.daemons.get()) == 0);
    other.join();
    CHECK(length == sizeof(FrameHeader) + Rejoined::kBytes);
    CHECK(hello == whole_frame(FrameType::join_pages, JoinHello{.token = {3}, .number = 9}));
    auto passed = take_socket(door.workers.get());
    REQUIRE(passed.socket);
    CHECK(passed.as == Joins::pages_out);
    CHECK(passed.number == 9);
    std::byte next{};
    CHECK(recv(passed.socket.get(), &next, 1, 0) == 1);
    CHECK(next == std::byte{42});
}

TEST_CASE("neighbours: who doesn't answer as a node does is nobody's neighbour") {
    SideDoor door;
    auto has_none = [&](const NeighbourFrame& wish) {
        CHECK(introduce(wish, door.daemons.get()) == 0);
        auto passed = take_socket(door.workers.get());
        return !passed.socket && !passed.gone && passed.number == 9;
    };
    Listener other;
    std::thread answers([&] { other.answer(Bytes(100, std::byte{'H'})); });
    CHECK(has_none({HomePid(9), {}, other.address.text()}));
    answers.join();
    CHECK(has_none({HomePid(9), {}, "unix:/nowhere/at/all"}));
    CHECK(has_none({HomePid(9), {}, "no address"}));
}

TEST_CASE("neighbours: a wish that makes no sense is none") {
    SideDoor door;
    REQUIRE(send(door.workers.get(), "nonsense", 8, 0) == 8);
    CHECK_FALSE(take_wish(door.daemons.get()));
    door.workers.reset();
    CHECK_FALSE(take_wish(door.daemons.get()));
}
