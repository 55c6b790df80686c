#include <doctest/doctest.h>

#include <filesystem>
#include <random>

#include "loader/image/image_check.h"
#include "loader/pages/page_digests.h"
#include "supervisor/checkpoints/guard/machine_ledger.h"
#include "supervisor/checkpoints/pages/page_store.h"

using namespace omx;

namespace {

using Memory = std::map<uint64_t, std::byte>;  // Each page is filled with one byte.

Status may_grow(int, uint64_t) { return {}; }
Bytes page_of(std::byte filler) { return Bytes(kPage, filler); }
PageStore new_store() { return PageStore(create_checkpoint_file(std::filesystem::temp_directory_path()).value()); }

Memory content_of(PageStore& store) {
    Memory memory;
    auto run = store.read(0).value();
    for (; run; run = store.read(run->address + run->bytes.size()).value())
        for (size_t at = 0; at < run->bytes.size(); at += kPage) {
            REQUIRE(run->bytes[at] == run->bytes[at + kPage - 1]);
            memory[run->address + at] = run->bytes[at];
        }
    return memory;
}

}  // namespace

TEST_CASE("increments that digests have chosen add up to the memory, and an aborted one changes nothing") {
    constexpr uint64_t kPages = 200;
    std::seed_seq seed{59};
    std::mt19937 random(seed);
    auto store = new_store();
    PageDigests digests({}, PageDigests::Gaps::hold_nothing);
    Memory memory;
    for (int round = 0; round < 60; round++) {
        auto before = memory;
        for (int change = 0; change < 30; change++) {
            uint64_t address = (1 + random() % kPages) * kPage;
            if (random() % 3)
                memory[address] = std::byte(random() % 3);
            else
                memory.erase(address);
        }
        for (auto [address, filler] : memory) REQUIRE(store.write(address, page_of(std::byte(9)), may_grow));
        store.abort();
        REQUIRE(content_of(store) == before);

        // As with write tracking, some unchanged pages are not read. Others are locked.
        Ranges unwritten;
        for (auto [address, filler] : memory)
            if (round % 2 && before.contains(address) && before[address] == filler)
                append(unwritten, {address, address + kPage});
        uint64_t locked = (1 + random() % 4) * kPage;
        REQUIRE(store.keep_in_memory({{locked, locked + 2 * kPage}}));
        Ranges present;
        for (auto [address, filler] : memory) {
            append(present, {address, address + kPage});
            if (overlaps(unwritten, {address, address + kPage})) continue;
            auto page = page_of(filler);
            PageSource::Run run{address, page};
            bool has_changed = !digests.take_changed(run).bytes.empty();
            REQUIRE(has_changed == (!before.contains(address) || before[address] != filler));
            if (has_changed) REQUIRE(store.write(address, page_of(filler), may_grow));
        }
        for (auto gone : without(digests.index().ranges(), present)) {
            digests.erase(gone);
            REQUIRE(store.drop(gone));
        }
        REQUIRE(content_of(store) == before);
        store.commit(true);
        REQUIRE(content_of(store) == memory);
        REQUIRE(store.committed_bytes() == memory.size() * kPage);
    }
    CHECK(store.file_bytes() <= (2 * kPages + 64) * kPage);
}

TEST_CASE("a store that may not grow keeps its checkpoint, and a full commit replaces it") {
    auto store = new_store();
    REQUIRE(store.write(kPage, page_of(std::byte(1)), may_grow));
    store.commit(false);
    auto refusal = store.write(kPage, Bytes(1000 * kPage), [](int, uint64_t) -> Status { return fail("full"); });
    CHECK(refusal.error().what == "full");
    store.abort();
    CHECK(content_of(store) == Memory{{kPage, std::byte(1)}});
    REQUIRE(store.write(5 * kPage, page_of(std::byte(2)), may_grow));
    store.commit(false);
    CHECK(content_of(store) == Memory{{5 * kPage, std::byte(2)}});
}

TEST_CASE("supervisors share the link and the disk, and one that has gone counts no more") {
    auto path = std::filesystem::temp_directory_path() / fmt::format("omxsup-ledger-{}", getpid());
    auto store = new_store();
    {
        MachineLedger one(path);
        {
            MachineLedger other(path);
            other.book_link(1000, 10);
            CHECK_FALSE(one.is_link_free(1010, 15));
            CHECK(one.is_link_free(1010, 3600));
            CHECK(one.is_link_free(1100, 0));
            other.set_stored_bytes(uint64_t{1} << 50);
            CHECK_FALSE(one.may_store(store.fd(), kPage, true));
            CHECK(one.may_store(store.fd(), kPage, false));
        }
        CHECK(one.may_store(store.fd(), kPage, true));
        CHECK_FALSE(one.may_store(store.fd(), uint64_t{1} << 60, false));
    }
    CHECK_FALSE(std::filesystem::exists(path));
}
