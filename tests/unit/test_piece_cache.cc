#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include "protocol/security/hex.h"
#include "remote/files/pieces/source_links.h"

using namespace omx;
using namespace omx::pieces;

namespace {

PieceId piece_of(uint64_t inode, uint64_t index, uint64_t count = 1000) {
    return {{.inode = inode, .bytes = count * kPieceBytes}, index * kPieceBytes};
}

Bytes filled(uint8_t value = 7) { return {kPieceBytes, std::byte{value}}; }

// Reads the file as a worker would, and returns the number of hits.
size_t scan(PieceStore& store, uint64_t inode, uint64_t count, const std::string& owner = "a@home") {
    size_t hits = 0;
    auto data = filled();
    for (uint64_t index = 0; index < count; index++) {
        const OwnedPiece key{piece_of(inode, index, count), owner};
        hits += store.get(key, data);
        store.put(key, data);
    }
    return hits;
}

// Clients 1 to 3 are one owner's workers, and 4 is a peer. Another owner has worker 5 and peer 6.
struct Served {
    std::string log;
    PieceCache::OnPulled pulled;
    PieceCache cache{
        1 << 20,
        {[this](auto id, const FromCache& sent) { log += fmt::format("{}{} ", sent.index() ? "miss" : "data", id); },
         [this](auto&, auto&, auto&, auto done) { pulled = std::move(done); }}};
    Bytes data = filled();
    FindPiece find{1, piece_of(1, 0)};
    PullPiece pull{1, find.piece, digest_of_piece(data), 10};

    Served() {
        for (uint64_t id = 1; id <= 6; id++) cache.add_client(id, id < 5 ? "a@home" : "b@home", id == 4 || id == 6);
    }
    std::string heard() { return std::exchange(log, {}); }
    std::string say(uint64_t id, const ToCache& message) {
        return cache.on_frame(id, to_bytes(message)) ? heard() : "refused";
    }
};

struct FakePeer : PeerLink {
    explicit FakePeer(Link* to) : open(to) {}
    Link* link() override { return open; }
    Link* open;
};

}  // namespace

TEST_CASE("piece memory notices a page that the kernel has taken") {
    PieceMemory memory(UINT64_MAX);
    Bytes data(3 * PieceMemory::kPageBytes + 5), back;
    data[2 * PieceMemory::kPageBytes - 1] = data.back() = std::byte{1};
    for (size_t page = 0; page < 4; page++) {
        auto slot = memory.write(data).value_or(PieceMemory::Slot());
        REQUIRE(madvise(&slot.data[page * PieceMemory::kPageBytes], 1, MADV_DONTNEED) == 0);
        CHECK(PieceMemory::read(slot, back) == (page % 2 == 0));
        CHECK((back == data) == (page % 2 == 0));
        memory.release(slot);
    }
}

TEST_CASE("piece store: a stream evicts no reused file, but a file that is read again does") {
    PieceStore store(32 * kPieceBytes, UINT64_MAX);
    CHECK(scan(store, 1, 24) == 0);
    CHECK(scan(store, 1, 24) == 24);
    CHECK(scan(store, 2, 100) + scan(store, 2, 100) == 0);
    CHECK(scan(store, 1, 24) == 24);
    scan(store, 3, 24);
    scan(store, 3, 24);
    CHECK(scan(store, 3, 24) == 24);
    CHECK(scan(store, 1, 24) <= 8);
}

TEST_CASE("piece store: the user who holds the most gives way") {
    PieceStore store(32 * kPieceBytes, UINT64_MAX);
    scan(store, 1, 15);
    for (const auto* owner : {"b@one", "b@two", "b@three"}) CHECK(scan(store, 1, 15, owner) == 0);
    CHECK(scan(store, 1, 15) == 15);
}

TEST_CASE_FIXTURE(Served, "piece cache: one worker fetches for all clients of its owner") {
    CHECK(say(4, pull) == "miss4 ");
    CHECK(say(1, find) == "miss1 ");
    CHECK(say(2, find).empty());
    CHECK(say(4, pull).empty());
    CHECK(say(1, PieceData{.request = 1, .data = data}) == "data2 data4 ");
    CHECK(say(3, find) == "data3 ");
    CHECK(say(6, pull) == "miss6 ");
    CHECK(say(5, find) == "miss5 ");
    pull.digest[0] ^= 1;
    CHECK(say(4, pull) == "miss4 ");
}

TEST_CASE_FIXTURE(Served, "piece cache: the next worker fetches if the first fails") {
    for (uint64_t id = 1; id <= 3; id++) say(id, find);
    SUBCASE("it ends") { cache.remove_client(1); }
    SUBCASE("it stands still") {
        for (unsigned i = 0; i < PieceCache::kTicksOfPatience; i++) cache.tick();
    }
    SUBCASE("the file has changed") { log = say(1, PieceData{.request = 1, .is_current = false, .data = data}); }
    SUBCASE("the piece is short") { log = say(1, PieceData{.request = 1, .data = View(data).first(9)}); }
    CHECK(heard() == "miss2 ");
    CHECK(say(2, PieceData{.request = 1, .data = data}) == "data3 ");
    CHECK_FALSE(cache.tick());
}

TEST_CASE_FIXTURE(Served, "piece cache: a pulled piece must have home's digest, and nodes never wait in a circle") {
    say(1, find);
    say(2, find);
    say(4, pull);
    CHECK(say(1, Referral{.request = 1, .digest = pull.digest, .time = pull.time + 1}) == "miss4 ");
    pulled(filled(8));
    CHECK(heard() == "miss1 ");
    pulled(data);
    CHECK(heard() == "data2 data1 ");
}

TEST_CASE_FIXTURE(Served, "piece cache: clients that break the rules are refused") {
    CHECK(say(4, find) == "refused");
    CHECK(say(1, pull) == "refused");
    CHECK(say(1, PieceData{.request = 1, .data = data}) == "refused");
    CHECK(say(1, FindPiece{1, piece_of(1, 1000)}) == "refused");
    for (uint64_t i = 0; i < kMaxRequests; i++) REQUIRE(say(1, FindPiece{i, piece_of(1, i / 2)}) != "refused");
    CHECK(say(1, find) == "refused");
}

TEST_CASE("piece sources that are silent or unreachable are waited for only once") {
    auto loop = Loop::make(LoopKind::epoll).value();
    Link silent(plain_channel(UniqueFd(socket(AF_UNIX, SOCK_STREAM, 0))), *loop);
    SourceLinks sources([&](const PeerAddress& to, auto&, const auto&) {
        return std::make_unique<FakePeer>(to.node == "silent" ? &silent : nullptr);
    });
    auto ticks_until_failure = [&](const char* address) {
        bool has_failed = false;
        sources.pull("a", piece_of(1, 0), {.sources = {{.address = address}}},
                     [&](View got) { has_failed = got.empty(); });
        unsigned ticks = 0;
        while (!has_failed && sources.tick()) ticks++;
        return ticks;
    };
    CHECK(ticks_until_failure("silent") == SourceLinks::kTicksToAnswer);
    CHECK(ticks_until_failure("silent") == 0);
    CHECK(ticks_until_failure("firewalled") == SourceLinks::kTicksToOpen);
    CHECK(ticks_until_failure("firewalled too") == 0);
}
