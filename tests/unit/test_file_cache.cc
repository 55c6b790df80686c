#include "protocol/base/descriptor_io.h"
#include "protocol/transport/descriptor_message.h"
#include "remote/files/contents/cache_connection.h"
#include "remote/files/contents/content_cache.h"
#include <dirent.h>
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <thread>

using namespace omx;

namespace {

constexpr uint64_t kLimit = 1u << 20;

UniqueFd memfd(std::string_view content, int seals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE) {
    UniqueFd fd(memfd_create("test", MFD_ALLOW_SEALING | MFD_CLOEXEC));
    REQUIRE(fd);
    REQUIRE(write(fd.get(), content.data(), content.size()) == static_cast<ssize_t>(content.size()));
    REQUIRE(fcntl(fd.get(), F_ADD_SEALS, seals) == 0);
    return fd;
}

Bytes find_request() {
    Bytes body;
    codec::append(body, CacheRequest());
    return body;
}

FileKey key(uint64_t inode, uint64_t bytes) {
    return {.handle = 99, .device = 1, .inode = inode, .bytes = bytes, .mtime_ns = 5, .ctime_ns = 6,
            .cacheable = true};
}

std::string content_of(int fd) {
    std::string text(1u << 16, 0);
    auto got = pread(fd, text.data(), text.size(), 0);
    text.resize(got < 0 ? 0 : static_cast<size_t>(got));
    return text;
}

bool same_file(int a, int b) {
    struct stat x{}, y{};
    return fstat(a, &x) == 0 && fstat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

int open_descriptors() {
    int count = 0;
    auto* directory = opendir("/proc/self/fd");
    while (readdir(directory)) ++count;
    closedir(directory);
    return count;
}

// A daemon thread's place is taken by a call: each client request is served by a thread for just that long.
struct Worker {
    ContentCache& cache;
    std::string owner;
    UniqueFd daemon_end;
    std::unique_ptr<CacheClient> client;

    explicit Worker(ContentCache& c, std::string o = "1000@boot") : cache(c), owner(std::move(o)) {
        auto pair = make_socket_pair();
        REQUIRE(pair);
        daemon_end = std::move(pair->first);
        client = std::make_unique<CacheClient>(std::move(pair->second));
    }
    template <class Ask> Result<UniqueFd> served(Ask ask) {
        Result<UniqueFd> answer;
        std::thread asking([&] { answer = ask(); });
        // serve() does not wait, so peek until the request is here.
        char byte;
        recv(daemon_end.get(), &byte, 1, MSG_PEEK);
        auto status = cache.serve(daemon_end.get(), owner, {});
        asking.join();
        CHECK(status);
        return answer;
    }
    Result<UniqueFd> find(const FileKey& k) { return served([&] { return client->find(k); }); }
    // What is found afterwards.
    Result<UniqueFd> store(const FileKey& k, const UniqueFd& fd) {
        client->store(k, fd.get());
        REQUIRE(cache.serve(daemon_end.get(), owner, {}));
        return find(k);
    }
};

}  // namespace

TEST_CASE("file cache: what was stored is found, sealed and read-only") {
    ContentCache cache(kLimit);
    Worker worker(cache);
    auto nothing = worker.find(key(1, 5));
    REQUIRE(nothing);
    CHECK_FALSE(nothing->valid());

    auto stored = worker.store(key(1, 5), memfd("hello"));
    REQUIRE_MESSAGE(stored, stored.error().what);
    auto found = worker.find(key(1, 5));
    REQUIRE(found);
    REQUIRE(found->valid());
    CHECK(same_file(stored->get(), found->get()));
    CHECK(content_of(found->get()) == "hello");
    CHECK(cache.bytes_held() == 4096);

    for (int fd : {stored->get(), found->get()}) {
        CHECK((fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY);
        CHECK((fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0);
        auto* mapped = mmap(nullptr, 4096, PROT_READ, MAP_SHARED, fd, 0);
        REQUIRE(mapped != MAP_FAILED);
        CHECK(mprotect(mapped, 4096, PROT_READ | PROT_WRITE) != 0);      // nobody edits another job's libc
        munmap(mapped, 4096);
        UniqueFd writable(open(fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDWR | O_CLOEXEC));
        if (writable) {      // root may open it, and still can't change it
            CHECK(write(writable.get(), "x", 1) < 0);
            CHECK(ftruncate(writable.get(), 0) != 0);
        }
    }
    // Each has an open file description of its own, so an offset is nobody's news.
    CHECK(lseek(stored->get(), 3, SEEK_SET) == 3);
    CHECK(lseek(found->get(), 0, SEEK_CUR) == 0);
}

TEST_CASE("file cache: a content is found only by its user and home, and is kept once") {
    ContentCache cache(kLimit);
    Worker anna(cache, "1000@home1"), bert(cache, "1001@home1");
    auto first = anna.store(key(1, 4), memfd("anna"));
    CHECK_FALSE(bert.find(key(1, 4))->valid());
    CHECK_FALSE(Worker(cache, "1000@home2").find(key(1, 4))->valid());
    CHECK(content_of(bert.store(key(1, 4), memfd("bert"))->get()) == "bert");
    CHECK(same_file(anna.store(key(1, 4), memfd("anna"))->get(), first->get()));
    CHECK(cache.bytes_held() == 2 * 4096);
}

TEST_CASE("file cache: every part of the identity counts") {
    ContentCache cache(kLimit);
    Worker worker(cache);
    auto k = key(1, 1);
    REQUIRE(worker.store(k, memfd("x")));
    for (auto change : {0, 1, 2, 3, 4}) {
        auto other = k;
        if (change == 0) ++other.device;
        if (change == 1) ++other.inode;
        if (change == 2) ++other.bytes;
        if (change == 3) ++other.mtime_ns;
        if (change == 4) ++other.ctime_ns;
        CHECK_FALSE(worker.find(other)->valid());
    }
    k.handle = 12345;      // a handle lives shorter than a content
    CHECK(worker.find(k)->valid());
}

TEST_CASE("file cache: an unsuitable content is not kept, and its worker is served on") {
    ContentCache cache(kLimit);
    Worker worker(cache);
    CHECK_FALSE(worker.store(key(1, 5), memfd("four"))->valid());
    CHECK_FALSE(worker.store(key(1, 4), memfd("four", F_SEAL_WRITE))->valid());
    CHECK_FALSE(worker.store(key(1, 0), UniqueFd(open("/dev/null", O_RDWR | O_CLOEXEC)))->valid());
    CHECK_FALSE(worker.store(key(1, kLimit + 1), memfd(std::string(kLimit + 1, 'x')))->valid());
    CHECK(cache.bytes_held() == 0);
    CHECK(worker.store(key(1, 4), memfd("four"))->valid());
}

TEST_CASE("file cache: the least recently used goes first, and the limit holds") {
    ContentCache cache(4 * 4096);
    Worker worker(cache);
    auto page = [](char c) { return std::string(4096, c); };
    for (char c : {'a', 'b', 'c', 'd'}) REQUIRE(worker.store(key(static_cast<uint64_t>(c), 4096), memfd(page(c))));
    CHECK(cache.bytes_held() == 4 * 4096);
    CHECK(worker.find(key('a', 4096))->valid());
    REQUIRE(worker.store(key('e', 4097), memfd(page('e') + "e")));      // two pages
    CHECK(cache.bytes_held() == 4 * 4096);
    CHECK(worker.find(key('a', 4096))->valid());
    CHECK_FALSE(worker.find(key('b', 4096))->valid());
    CHECK_FALSE(worker.find(key('c', 4096))->valid());
    CHECK(worker.find(key('d', 4096))->valid());
    CHECK(cache.bytes_held() == 4 * 4096);
}

TEST_CASE("file cache: a user who fills it displaces no smaller user") {
    ContentCache cache(4 * 4096);
    Worker modest(cache, "1000@home"), greedy(cache, "1001@home");
    REQUIRE(modest.store(key(1, 4), memfd("mine")));
    for (char c = 'a'; c < 'k'; c++) REQUIRE(greedy.store(key(static_cast<uint64_t>(c), 1), memfd(std::string(1, c))));
    CHECK(modest.find(key(1, 4))->valid());
    CHECK(cache.bytes_held() == 4 * 4096);
}

TEST_CASE("file cache: an empty file is a content too") {
    ContentCache cache(kLimit);
    Worker worker(cache);
    auto stored = worker.store(key(1, 0), memfd(""));
    REQUIRE(stored);
    CHECK(worker.find(key(1, 0))->valid());
    CHECK(cache.bytes_held() == 4096);
}

TEST_CASE("file cache: a babbling or dead worker is dropped and leaves nothing behind") {
    ContentCache cache(kLimit);
    auto before = open_descriptors();
    {
        auto ends = make_socket_pair();
        REQUIRE(ends);
        auto& [daemon, worker] = *ends;
        CHECK(cache.serve(daemon.get(), "o", {}));      // nothing there: no error, no wait

        Bytes nonsense;
        SUBCASE("too short") { nonsense = {std::byte{1}}; }
        SUBCASE("unknown operation") {
            nonsense = find_request();
            nonsense[0] = std::byte{9};
        }
        SUBCASE("too long") { nonsense.resize(5000); }
        SUBCASE("trailing bytes") {
            nonsense = find_request();
            nonsense.push_back(std::byte{0});
        }
        auto file = memfd("x");
        REQUIRE(send_message(worker.get(), nonsense, std::array{file.get(), file.get()}));
        CHECK_FALSE(cache.serve(daemon.get(), "o", {}));

        worker.reset();
        CHECK_FALSE(cache.serve(daemon.get(), "o", {}));
    }
    CHECK(open_descriptors() == before);
}

TEST_CASE("file cache: a worker that takes no answers does not stop the daemon") {
    ContentCache cache(kLimit);
    auto ends = make_socket_pair();
    REQUIRE(ends);
    auto ask = find_request();
    bool status = true;
    int served = 0;
    while (status && served < 100'000) {
        REQUIRE(send_message(ends->second.get(), ask));
        status = cache.serve(ends->first.get(), "o", {});
        ++served;
    }
    CHECK_FALSE(status);
}

TEST_CASE("file cache: a content whose maker takes its permissions away is dropped when it is noticed") {
    if (geteuid() == 0) return;      // root opens it all the same, and then nothing is lost
    ContentCache cache(kLimit);
    Worker worker(cache);
    auto mine = memfd("four");
    UniqueFd kept(dup(mine.get()));
    REQUIRE(worker.store(key(1, 4), mine));
    REQUIRE(fchmod(kept.get(), 0) == 0);
    CHECK_FALSE(worker.find(key(1, 4))->valid());
    CHECK(worker.store(key(1, 4), memfd("four")));
    CHECK(worker.find(key(1, 4))->valid());
}

TEST_CASE("file cache client: a daemon that is gone is a miss, not a signal") {
    auto ends = make_socket_pair();
    REQUIRE(ends);
    CacheClient client(std::move(ends->second));
    ends->first.reset();
    client.store(key(1, 1), memfd("x").get());
    CHECK_FALSE(client.find(key(1, 1)));
}
