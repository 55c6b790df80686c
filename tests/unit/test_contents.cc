#include "protocol/base/descriptor_io.h"
#include "protocol/transport/descriptor_message.h"
#include "remote/files/contents/contents.h"
#include "remote/files/pieces/piece_reader.h"
#include <doctest/doctest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <thread>

using namespace omx;

namespace {

// Contents on a link, and the other end of it.
struct Fixture {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::unique_ptr<Link> node, home;
    Fixture() {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0);
        node = std::make_unique<Link>(plain_channel(UniqueFd(ends[0])), *loop);
        home = std::make_unique<Link>(plain_channel(UniqueFd(ends[1])), *loop);
    }
    // What comes next from the node, by its type; the handle of a file_done.
    std::pair<FrameType, uint64_t> next() {
        auto frame = home->receive_wait(1000);
        REQUIRE(frame);
        auto done = decode<FileDone>(frame->body);
        return {frame->type, done ? done->handle : 0};
    }
    std::optional<PieceReader> reader;
    ReadFromPieces read() { return std::bind_front(&PieceReader::read_mapped, &reader.emplace(*loop, *node, Features(), PieceReader::Hooks())); }
    uint64_t request() {
        auto frame = home->receive_wait(1000);
        REQUIRE((frame && frame->type == FrameType::pieces));
        Reader in(frame->body);
        pieces::ToHome message;
        codec::get(in, message);
        return std::get<pieces::GetPiece>(message).request;
    }
    bool answer(uint64_t request, std::string_view text, int32_t error = 0) {
        Bytes body;
        codec::append<pieces::FromHome>(body, pieces::PieceData{request, error, true, std::as_bytes(std::span(text))});
        return reader->on_frame(body, {});
    }
};

std::string text_of(const SharedFd& file) {
    char text[64];
    auto n = pread(file->get(), text, sizeof text, 0);
    return n > 0 ? std::string(text, static_cast<size_t>(n)) : "";
}

}  // namespace

TEST_CASE("home is told of every file that it isn't needed any more") {
    Fixture f;
    Contents contents(*f.node, std::nullopt, f.read());
    int came = 0;
    contents.want({.handle = 7, .bytes = 0}, [&](Result<SharedFd> file) { came += file.has_value(); });
    CHECK(came == 1);
    CHECK(f.next() == std::pair(FrameType::file_done, uint64_t{7}));

    std::string why;
    contents.want({.handle = 8, .bytes = 5ull << 29}, [&](Result<SharedFd> file) { why = file.error().what; });
    CHECK(why == "the file has 2.5 GiB, and more than 2 can't be fetched for a mapping");
    CHECK(f.next() == std::pair(FrameType::file_done, uint64_t{8}));

    contents.want({.handle = 9, .bytes = 3}, [&](Result<SharedFd> file) { came += text_of(*file) == "abc"; });
    auto request = f.request();
    CHECK_FALSE(f.answer(request + 1, "abc"));
    CHECK_FALSE(f.answer(request, "too long"));
    CHECK(f.answer(request, "abc"));
    CHECK(came == 2);
    CHECK(f.next() == std::pair(FrameType::file_done, uint64_t{9}));

    contents.want({.handle = 10, .bytes = 3}, [&](Result<SharedFd> file) { why = file.error().what; });
    CHECK(f.answer(f.request(), "", EIO));
    CHECK(why == "home can't read the file: Input/output error");
    CHECK(f.next() == std::pair(FrameType::file_done, uint64_t{10}));
}

TEST_CASE("what came is used at once, whatever the cache does with it") {
    Fixture f;
    auto pair = make_socket_pair();
    REQUIRE(pair);
    std::thread daemon([socket = std::move(pair->first)] {
        for (int i = 0; i < 2; i++) {                  // a find, which is answered, and a store
            if (receive_message(socket.get()) && i == 0) (void)send_message(socket.get(), std::array{std::byte{}});
        }
    });
    Contents contents(*f.node, CacheClient(std::move(pair->second)), f.read());
    FileKey key{.handle = 3, .device = 1, .inode = 2, .bytes = 3, .cacheable = true};
    int came = 0;
    auto done = [&](Result<SharedFd> file) { came += file && text_of(*file) == "abc"; };
    contents.want(key, done);
    CHECK(f.answer(f.request(), "abc"));
    CHECK(came == 1);
    daemon.join();
    contents.want(key, done);          // remembered
    CHECK(came == 2);

    key.inode++;
    contents.keep(key, std::as_bytes(std::span("xy", 2)));
    CHECK_FALSE(contents.known(key));
    contents.keep(key, std::as_bytes(std::span("xyz", 3)));
    CHECK(text_of(contents.known(key)) == "xyz");
}
