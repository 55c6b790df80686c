// Pages of a file on their way over a link, and what happens where they can't go that way.
#include "protocol/transport/link.h"
#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

using namespace omx;

namespace {

constexpr size_t kMiB = 1 << 20;
constexpr int kPatience_ms = 20'000;

Bytes pattern(size_t size) {
    Bytes bytes(size);
    for (size_t i = 0; i < size; ++i) bytes[i] = static_cast<std::byte>(i * 2654435761u >> 13);
    return bytes;
}

UniqueFd file_with(const Bytes& content) {
    UniqueFd file(memfd_create("pages", MFD_CLOEXEC));
    REQUIRE(write(file.get(), content.data(), content.size()) == static_cast<ssize_t>(content.size()));
    return file;
}

struct Ends {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::unique_ptr<Link> a, b;
    Ends() {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
        a = std::make_unique<Link>(plain_channel(UniqueFd(ends[0])), *loop);
        b = std::make_unique<Link>(plain_channel(UniqueFd(ends[1])), *loop);
    }
    // Both ends take turns, as two processes would.
    Frame arrived() {
        for (;;) {
            auto frame = b->receive();
            REQUIRE(frame);
            if (*frame) return **frame;
            REQUIRE(loop->run_once(0));
        }
    }
};

bool same(View a, View b) { return std::ranges::equal(a, b); }

}  // namespace

TEST_CASE("page pipe: all of what is asked for, or nothing") {
    auto content = pattern(kMiB + 100);
    auto file = file_with(content);
    PagePipe pages;
    CHECK(pages.has_room(0, 1000));
    CHECK_FALSE(pages.has_room(0, kMiB + 1));
    CHECK_FALSE(pages.has_room(100, kMiB));             // touches a page more
    CHECK_FALSE(pages.fill(file.get(), 200, kMiB));     // ends too early
    CHECK(pages.bytes() == 0);
    CHECK_FALSE(pages.fill(-1, 0, 1));
    REQUIRE(pages.fill(file.get(), 50, 5000));
    REQUIRE(pages.fill(file.get(), 100, 5000));         // in its place
    Bytes out(pages.bytes());
    pages.take(out.data());
    CHECK(same(out, View(content).subspan(100, 5000)));
    CHECK(pages.bytes() == 0);
}

TEST_CASE("page pipe: a link sends them behind a frame's first piece, and what the socket doesn't take is queued") {
    Ends ends;
    PagePipe pages;
    auto content = pattern(kMiB);
    auto file = file_with(content);
    auto head = pattern(60);
    for (size_t bytes : {size_t{5000}, kMiB}) {         // a socket of this kind holds some 200 KiB
        REQUIRE(pages.fill(file.get(), 0, bytes));
        ends.a->send(FrameType::reply, 7, head, pages);
        CHECK(pages.bytes() == 0);
        ends.a->send(FrameType::ping, 8, View(head));
        auto frame = ends.arrived();
        CHECK(frame.id == 7);
        REQUIRE(frame.body.size() == head.size() + bytes);
        CHECK(same(frame.body.first(head.size()), head));
        CHECK(same(frame.body.subspan(head.size()), View(content).first(bytes)));
        CHECK(ends.arrived().id == 8);
    }
}

TEST_CASE("page pipe: behind frames that wait, and over a channel that must see the bytes") {
    struct Seeing : Channel {
        UniqueFd idle{memfd_create("idle", 0)};
        Bytes& taken;
        explicit Seeing(Bytes& t) : taken(t) {}
        ssize_t send(const iovec* pieces, int count, bool) override {
            size_t before = taken.size();
            for (auto& piece : std::span(pieces, static_cast<size_t>(count)))
                Writer(taken).raw(piece.iov_base, piece.iov_len);
            return static_cast<ssize_t>(taken.size() - before);
        }
        ssize_t receive(void*, size_t) override { return -EAGAIN; }
        int fd() const override { return idle.get(); }
    };
    auto content = pattern(10000);
    auto file = file_with(content);
    auto loop = std::move(*Loop::make(LoopKind::epoll));
    Bytes taken;
    Link link(std::make_unique<Seeing>(taken), *loop);
    PagePipe pages;
    REQUIRE(pages.fill(file.get(), 0, content.size()));
    {
        Link::Together together(link);
        link.send(FrameType::ping, 1, View());
        link.send(FrameType::reply, 2, View(), pages);
    }
    REQUIRE(pages.fill(file.get(), 0, content.size()));
    link.send(FrameType::reply, 3, View(), pages);
    REQUIRE(link.flush(kPatience_ms));
    REQUIRE(taken.size() == 3 * sizeof(FrameHeader) + 2 * content.size());
    CHECK(same(View(taken).subspan(2 * sizeof(FrameHeader), content.size()), content));
    CHECK(same(View(taken).last(content.size()), content));
}
