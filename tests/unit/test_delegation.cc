#include <doctest/doctest.h>

#include <random>

#include "remote/files/contents/large_twin.h"
#include "remote/files/delegation/read_buffer.h"

using namespace omx;

namespace {

// Returns how many pieces the read has asked for.
size_t read_through(ReadBuffer& buffer, View file, ReadBuffer::Range range) {
    auto wanted = buffer.request(range);
    for (auto piece : wanted) REQUIRE(buffer.store(piece.offset, file.subspan(piece.offset, piece.bytes)));
    auto at = static_cast<size_t>(range.offset);
    for (auto part : buffer.find(range).value_or(std::vector<View>())) {
        REQUIRE(std::memcmp(part.data(), &file[at], part.size()) == 0);
        at += part.size();
    }
    REQUIRE(at == std::min<size_t>(range.offset + range.bytes, file.size()));
    REQUIRE(buffer.held_bytes() <= ReadBuffer::kMaxBytes);
    return wanted.size();
}

}  // namespace

TEST_CASE("a read buffer stays ahead of sequential readers, and fetches little for random ones") {
    Bytes file((12 << 20) + 5);
    for (size_t i = 0; i < file.size(); i += 61) file[i] = static_cast<std::byte>(i % 251);
    ReadBuffer buffer(std::ssize(file), 0, {});
    size_t pieces = 0, waits = 0;
    for (int64_t at = 0; at < 6 << 20; at += 4096)
        for (int64_t offset : {at, at + (6 << 20)}) {
            waits += !buffer.find({offset, 4096});
            pieces += read_through(buffer, file, {offset, 4096});
        }
    CHECK(waits <= 8);
    CHECK(pieces <= 80);
    buffer = ReadBuffer(std::ssize(file), 0, {});
    std::mt19937 random(1);
    auto somewhere = [&] { return static_cast<int64_t>(random() % file.size()); };
    for (int i = 0; i < 100; i++) read_through(buffer, file, {somewhere(), 100});
    CHECK(buffer.held_bytes() < 100 * 8192);
    for (int i = 0; i < 300; i++) read_through(buffer, file, {somewhere(), 1U << random() % 21});
}

TEST_CASE("a large twin reports exactly the bytes that have changed") {
    constexpr size_t kBytes = 2 * mapping::kChunkBytes + 77;
    auto twin = LargeTwin::make(kBytes).value();
    Bytes node(kBytes + 4096), home(kBytes, std::byte{9}), wanted = home;
    for (size_t at : {size_t{0}, size_t{255}, size_t{256}, mapping::kChunkBytes - 1, mapping::kChunkBytes, kBytes - 1})
        node[at] = wanted[at] = std::byte{1};
    twin->take(node.data(), -1, [&](const mapping::Stores& stores) {
        REQUIRE(stores.fits(kBytes));
        stores.apply_to(&home[stores.offset]);
    });
    CHECK((home == wanted));
    twin->take(node.data(), -1, [](auto) { FAIL("a change is reported twice"); });
}
