// Pages that go from a link into a process by way of a pipe. The process is played by the test.
#include "protocol/transport/link.h"
#include "protocol/transport/page_intake.h"
#include <algorithm>
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

using namespace omx;

namespace {

constexpr size_t kRun = 124 << 10, kAll = 40 * kRun;

struct Journey {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::unique_ptr<Link> from, to;
    std::shared_ptr<PageIntake> intake;
    Bytes there = Bytes(kAll), here = Bytes(kAll);
    size_t by_itself = 0, reads = 0;
    size_t writable_below = kAll, reads_in_time = ~size_t{0}, frames_until_it_ends = ~size_t{0};

    Journey() {
        for (size_t i = 0; i < kAll; i++) there[i] = static_cast<std::byte>(i % 251 + 1);
        auto [a, b] = connection();
        from = std::make_unique<Link>(std::move(a), *loop), to = std::make_unique<Link>(std::move(b), *loop);
        from->keep_unseen(), to->keep_unseen();
        int ends[2];
        REQUIRE(pipe2(ends, O_NONBLOCK) == 0);
        auto read_pipe = [this, pipe = ends[0]](uint64_t at, size_t bytes) {
            if (++reads > reads_in_time) return false;
            auto got = read(pipe, here.data() + at, std::min(bytes, writable_below - std::min(writable_below, at)));
            return by_itself += static_cast<size_t>(std::max<ssize_t>(got, 0)), true;
        };
        auto write = [this](uint64_t at, View data) { return std::ranges::copy(data, here.data() + at), true; };
        intake = std::make_shared<PageIntake>(UniqueFd(ends[0]), UniqueFd(ends[1]), PageIntake::Process{read_pipe, write});
        to->receive_in_place(FrameType::pages, PagesFrame::kHeadBytes, [this](uint64_t, View head, size_t bytes) -> Link::Where {
            auto pages = PagesFrame::decode_head(head, bytes);
            if (!pages || !intake || !intake->is_open()) return {};
            intake->go_to(pages->address);
            return {.intake = frames_until_it_ends-- ? intake : std::move(intake)};
        });
    }
    static std::pair<std::unique_ptr<Channel>, std::unique_ptr<Channel>> connection() {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
        int bytes = 4 * kRun;
        setsockopt(ends[0], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
        return {plain_channel(UniqueFd(ends[0])), plain_channel(UniqueFd(ends[1]))};
    }
    // In two ascending halves, the upper one first.
    void send() {
        for (size_t i = 0; i < kAll; i += kRun) {
            size_t at = (i + kAll / 2) % kAll;
            from->send(FrameType::pages, 0, PagesFrame{.pid = HomePid(7), .address = at, .data = View(there).subspan(at, kRun)});
        }
        from->send(FrameType::pages, 0, PagesFrame{.pid = HomePid(7), .last = true, .data = {}});
    }
    // True: the last one has come.
    bool receive(size_t turns = 100'000) {
        while (turns--) {
            (void)from->flush(0);
            auto frame = to->receive();
            REQUIRE(frame);
            if (!*frame) continue;
            auto pages = PagesFrame::decode((*frame)->body);
            REQUIRE(pages);
            std::ranges::copy(pages->data, here.data() + pages->address);
            if (pages->last) return !intake || intake->is_whole();
        }
        return false;
    }
    bool arrives_whole() { return send(), receive() && here == there; }
};

}  // namespace

TEST_CASE("a process reads most of its pages itself") {
    Journey journey;
    CHECK(journey.arrives_whole());
    CHECK(journey.by_itself > kAll / 2);
}

TEST_CASE("pages that were lent are in the process before their owner hears that they have come") {
    Journey journey;
    PageBuffer buffer;
    for (size_t at = 0; at < kAll; at += kRun) {
        if (buffer.bytes().empty()) buffer = PageBuffer(128 << 10);
        PagesFrame pages{.pid = HomePid(7), .address = at, .data = buffer.bytes().first(kRun)};
        std::ranges::copy(View(journey.there).subspan(at, kRun), buffer.bytes().begin());
        Bytes head;
        Writer writer(head);
        pages.encode_head(writer);
        journey.from->lend(FrameType::pages, 0, View(head), pages.tail(), buffer);
        if (at < 2 * kRun) continue;                       // more than the link's buffer holds
        journey.receive(8);
        journey.to->send(FrameType::seen, 0, View());
        REQUIRE(journey.from->receive());
    }
    CHECK(journey.by_itself > 0);
    CHECK((journey.here == journey.there));
}

TEST_CASE("what a process may not write to is written for it") {
    Journey journey;
    journey.writable_below = kAll / 4 + 4096;
    CHECK(journey.arrives_whole());
    CHECK(journey.by_itself > 0);
}

TEST_CASE("a process that is late once is not asked to read pages again") {
    Journey journey;
    journey.reads_in_time = 2;
    CHECK(journey.arrives_whole());
    CHECK(journey.reads == 3);
}

TEST_CASE("a link goes on behind the frame whose process has ended in the middle of it") {
    Journey journey;
    journey.frames_until_it_ends = 3;
    journey.send();
    CHECK(journey.receive());
    CHECK(!journey.intake);
}

TEST_CASE("pages are whole although the connection broke in the middle of them") {
    for (size_t turns = 1; turns < 4; turns++) {
        Journey journey;
        journey.send();
        REQUIRE(!journey.receive(turns));
        auto [a, b] = Journey::connection();
        REQUIRE(journey.to->resume(std::move(b), journey.from->counters().frames_in));
        REQUIRE(journey.from->resume(std::move(a), journey.to->counters().frames_in));
        CHECK(journey.receive());
        CHECK((journey.here == journey.there));
    }
}
