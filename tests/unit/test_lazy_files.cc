#include "remote/files/contents/lazy_files.h"
#include <doctest/doctest.h>
#include <algorithm>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

using namespace omx;

namespace {

constexpr uint64_t kKib = 1 << 10, kMib = 1 << 20;

// Lazy files on a link, and the other end of it.
struct Fixture {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::unique_ptr<Link> node, home;
    std::unique_ptr<LazyFiles> files;
    Fixture() {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0);
        node = std::make_unique<Link>(plain_channel(UniqueFd(ends[0])), *loop);
        home = std::make_unique<Link>(plain_channel(UniqueFd(ends[1])), *loop);
        limit_to(UINT64_MAX);
    }
    struct Asked { uint64_t offset = 0, bytes = 0; PartSink sink; };
    std::deque<Asked> reads;
    void limit_to(uint64_t bytes) {
        files = std::make_unique<LazyFiles>(*node, bytes, [this](auto&, uint64_t from, uint64_t end, PartSink sink) {
            reads.push_back({from, end - from, sink});
        });
    }
    Asked asked() {
        REQUIRE_FALSE(reads.empty());
        auto first = reads.front();
        reads.pop_front();
        return first;
    }
    bool silent() { return reads.empty(); }
    void answer(const Asked& a, uint64_t from, std::string_view text, bool last = true, int32_t error = 0) {
        a.sink({.offset = from, .error = error, .is_last = last, .data = std::as_bytes(std::span(text))});
    }
    void answer(const Asked& a) { answer(a, a.offset, std::string(a.bytes, 'x')); }
    Asked touch(LazyFile& file, uint64_t at) {
        file.want(at, at + 1, [](Status) {});
        return asked();
    }
};

std::string text_at(const LazyFile& file, off_t at, size_t bytes) {
    std::string text(bytes, '?');
    auto n = pread(file.reader().get(), text.data(), bytes, at);
    return text.substr(0, static_cast<size_t>(std::max<ssize_t>(n, 0)));
}

}  // namespace

TEST_CASE("a probe of a big file costs one small read") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = 20480 * kMib});
    int came = 0;
    file->want(5000 * kMib + 70'000, 5000 * kMib + 70'001, [&](Status got) { came += got.has_value(); });
    auto asked = f.asked();
    CHECK(asked.offset == 5000 * kMib + 64 * kKib);
    CHECK(asked.bytes == 64 * kKib);
    f.answer(asked);
    CHECK(came == 1);
    CHECK(file->here(5000 * kMib + 64 * kKib, 5000 * kMib + 128 * kKib));
    CHECK_FALSE(file->here(5000 * kMib, 5000 * kMib + 1));
    file->want(5000 * kMib + 80'000, 5000 * kMib + 90'000, [&](Status got) { came += got.has_value(); });
    CHECK(came == 2);
    CHECK(f.silent());
}

TEST_CASE("who reads on gets twice as much each time") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = 1024 * kMib});
    uint64_t at = 0, reads = 0, greatest = 0;
    for (; at < 64 * kMib; reads++) {
        auto asked = f.touch(*file, at);
        CHECK(asked.offset == at);
        f.answer(asked);
        at += asked.bytes;
        greatest = std::max(greatest, asked.bytes);
    }
    CHECK(greatest == 8 * kMib);
    CHECK(reads < 16);
    CHECK(f.touch(*file, 512 * kMib).bytes == 64 * kKib);
}

TEST_CASE("what is on its way is not asked for again") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = kMib});
    int came = 0;
    auto done = [&](Status got) { came += got.has_value(); };
    file->want(0, 1, done);
    auto asked = f.asked();
    file->want(4096, 8192, done);
    CHECK(f.silent());
    file->want(0, 100 * kKib, done);
    auto rest = f.asked();
    CHECK(rest.offset == 64 * kKib);
    f.answer(asked);
    CHECK(came == 2);
    f.answer(rest);
    CHECK(came == 3);
}

TEST_CASE("a range comes in parts, of which the last may end within a page") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = 10'000});
    bool came = false;
    file->want(0, 10'000, [&](Status) { came = true; });
    auto asked = f.asked();
    CHECK(asked.bytes == 10'000);
    f.answer(asked, 0, std::string(4096, 'a'), false);
    CHECK(file->here(0, 4096));
    CHECK_FALSE(file->here(0, 5000));
    f.answer(asked, 4096, std::string(5904, 'b'), true);
    CHECK(came);
    CHECK(text_at(*file, 4094, 4) == "aabb");
    CHECK(text_at(*file, 9998, 10) == "bb");
}

TEST_CASE("a file that became shorter ends there") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = kMib});
    int came = 0;
    auto done = [&](Status got) { came += got.has_value(); };
    file->want(0, 1, done);
    f.answer(f.asked(), 0, "short");
    file->want(100 * kKib, 200 * kKib, done);
    CHECK(came == 2);
    CHECK(f.silent());
    CHECK(text_at(*file, 0, 100) == "short");
}

TEST_CASE("a piece that home can't read fails for who waits for it") {
    Fixture f;
    auto file = *f.files->open({.handle = 1, .bytes = kMib});
    std::string why;
    file->want(0, 1, [&](Status got) { why = got ? "" : got.error().what; });
    f.answer(f.asked(), 0, "", true, EIO);
    CHECK(why == "home can't read a mapped file: Input/output error");
}

TEST_CASE("guests share a big file while its content is the same, and home may close it when none has it") {
    Fixture f;
    FileKey key{.handle = 1, .device = 1, .inode = 2, .bytes = kMib, .ctime_ns = 5, .cacheable = true};
    auto first = *f.files->open(key);
    key.handle = 2;
    CHECK(*f.files->open(key) == first);
    auto frame = f.home->receive_wait(1000);
    REQUIRE(frame);
    CHECK(decode<FileDone>(frame->body)->handle == 2);
    key.handle = 3, key.ctime_ns = 6;
    CHECK(*f.files->open(key) != first);
    frame = f.home->receive_wait(1000);
    REQUIRE(frame);
    CHECK(decode<FileDone>(frame->body)->handle == 3);
    struct stat s{};
    REQUIRE(fstat(first->reader().get(), &s) == 0);
    REQUIRE(f.files->file_of(s.st_ino));
    CHECK(f.files->file_of(s.st_ino)->handle == 1);
    auto asked = f.touch(*first, 0);
    first.reset();
    CHECK_FALSE(f.files->file_of(s.st_ino));
    frame = f.home->receive_wait(1000);
    REQUIRE(frame);
    CHECK(decode<FileDone>(frame->body)->handle == 1);
    f.answer(asked);                                       // it was on its way
}

TEST_CASE("of big files the oldest pieces go when there are too many, and come again when they are touched") {
    Fixture f;
    f.limit_to(128 * kKib);
    uint64_t bytes = 100 * kMib + 5;
    auto file = *f.files->open({.handle = 1, .bytes = bytes});
    for (uint64_t at : {bytes - 1, 10 * kMib, 20 * kMib, 30 * kMib}) f.answer(f.touch(*file, at));
    CHECK_FALSE(file->here(bytes - 1, bytes));                     // no page that holds zeroes is left of its end
    CHECK_FALSE(file->here(10 * kMib, 10 * kMib + 1));
    CHECK(file->here(20 * kMib, 20 * kMib + 64 * kKib));
    CHECK(file->here(30 * kMib, 30 * kMib + 64 * kKib));
    f.answer(f.touch(*file, bytes - 1));
    CHECK(text_at(*file, static_cast<off_t>(bytes - 5), 9) == "xxxxx");
}

TEST_CASE("who waits for more of a big file than may be here gets all of it") {
    Fixture f;
    f.limit_to(64 * kKib);
    auto file = *f.files->open({.handle = 1, .bytes = 100 * kMib});
    bool came = false;
    file->want(0, kMib, [&](Status got) { came = got.has_value(); });
    auto asked = f.asked();
    for (uint64_t at = 0; at < kMib; at += 64 * kKib) f.answer(asked, at, std::string(64 * kKib, 'x'), at + 64 * kKib == kMib);
    CHECK(came);
    CHECK(file->here(0, kMib));
}
