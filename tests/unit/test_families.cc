#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "policy/cluster/planner.h"
#include "remote/checkpoints/families/stub_layout.h"
#include "supervisor/checkpoints/pages/page_store.h"

using namespace omx;

namespace {

constexpr uint64_t kMebibyte = 1 << 20, kTable = 0x7f0000000000;

Status allow_growth(int, uint64_t) { return {}; }
UniqueFd unnamed_file() { return create_checkpoint_file(std::filesystem::temp_directory_path()).value(); }

Bytes pages_filled_with(std::string_view letters) {
    Bytes pages;
    for (char letter : letters) pages.resize(pages.size() + kPage, static_cast<std::byte>(letter));
    return pages;
}

PageStore checkpoint_of(std::string_view letters, std::shared_ptr<FamilyStore> family, uint64_t shared_pages) {
    PageStore store(unnamed_file());
    store.share(std::move(family), {{kTable, kTable + shared_pages * kPage}});
    REQUIRE(store.write(kTable, pages_filled_with(letters), allow_growth));
    store.commit(false);
    return store;
}

std::string letters_in(PageStore& store) {
    std::string letters;
    for (auto run = store.read(0).value(); run; run = store.read(run->address + run->bytes.size()).value())
        for (size_t at = 0; at < run->bytes.size(); at += kPage) letters += static_cast<char>(run->bytes[at]);
    return letters;
}

}  // namespace

TEST_CASE("checkpoints store a family's page once, and keep what the family's store has no room for") {
    auto family = std::make_shared<FamilyStore>(FamilyStore::create(unnamed_file(), 1, 3 * kPage).value());
    auto elsewhere =
        std::make_shared<FamilyStore>(UniqueFd(dup(family->pages_fd())), UniqueFd(dup(family->index_fd())));
    REQUIRE(elsewhere->map_index());
    auto first = checkpoint_of("abcx", family, 3), second = checkpoint_of("adcy", elsewhere, 3);
    CHECK(family->added_bytes() + elsewhere->added_bytes() == 4 * kPage);
    CHECK(second.file_bytes() == kPage);
    auto third = checkpoint_of("efgha", family, 5);
    CHECK(third.shared_bytes() == 3 * kPage);
    CHECK(!family->has_room_for(0));
    CHECK(letters_in(first) + letters_in(second) + letters_in(third) == "abcxadcyefgha");

    third.start_from(first);
    REQUIRE(third.write(kTable, pages_filled_with("z"), allow_growth));
    REQUIRE(third.drop({kTable + kPage, kTable + 2 * kPage}));
    third.commit(true);
    CHECK(letters_in(first) + letters_in(third) == "abcxzc");
    third.commit(false);
    CHECK(!third.family());
}

TEST_CASE("a family's index is refused with another file's pages") {
    auto family = FamilyStore::create(unnamed_file(), 1, kPage).value();
    CHECK(!FamilyStore(unnamed_file(), UniqueFd(dup(family.index_fd()))).map_index());
}

TEST_CASE("a staged room keeps its pages when it grows a little in either direction") {
    StubLayout layout;
    auto arrange = [&](uint64_t below_mib, uint64_t above_mib) {
        std::vector<uint64_t> numbers;
        Room room{{kTable - below_mib * kMebibyte, kTable + above_mib * kMebibyte}};
        for (const auto& call : layout.arrange({&room, 1}, UINT64_MAX)) numbers.push_back(call.number);
        return numbers;
    };
    CHECK(arrange(0, 100) == std::vector<uint64_t>{SYS_mmap});
    auto place = layout.rooms().at(0).at;
    CHECK(arrange(30, 130).empty());
    CHECK(layout.rooms().at(0).at == place - 30 * kMebibyte);
    CHECK(arrange(30, 90) == std::vector<uint64_t>{SYS_madvise});
    CHECK(arrange(900, 90) == std::vector<uint64_t>{SYS_mmap, SYS_madvise, SYS_munmap});
}

TEST_CASE("a region is unstaged as one mapping, or not at all") {
    Staging staging{{kTable, kTable + 8 * kPage, kStagingArea.start}};
    Region region{.start = kTable + kPage, .end = kTable + 20 * kPage};
    Ranges valid{{kTable + 2 * kPage, kTable + 8 * kPage}};
    auto plan = unstage(staging, {&region, 1}, valid).value();
    using Arguments = decltype(MemoryCall::args);
    CHECK(plan.calls.at(0).args == Arguments{kStagingArea.start, kPage});
    CHECK(plan.calls.at(1).number == SYS_munmap);
    CHECK(plan.calls.at(2).args ==
          Arguments{kStagingArea.start + kPage, 7 * kPage, 19 * kPage, MREMAP_MAYMOVE | MREMAP_FIXED, region.start});
    CHECK(plan.calls.at(3).args == Arguments{region.start, kPage, MADV_DONTNEED});
    CHECK(unstage(staging, {&region, 1}, {}).value().regions.empty());
    CHECK(!unstage(staging, {&region, 1}, {{region.start, region.end}}));
    region.start = kTable - kPage;
    CHECK(!unstage(staging, {&region, 1}, valid));
}

TEST_CASE("the planner counts a family's pages once on each machine") {
    std::array<Site, 2> sites{{{.id = 1, .load = 8, .families = {{7, 8}}}, {.id = 2, .cpus = 4}}};
    sites[1].memory.free_bytes = 1.5e9F;
    Workload fork{.memory_bytes = 1.01e9F, .remaining_s = 100, .lineage = 7, .shared_bytes = 1e9F};
    Workload stranger{.memory_bytes = fork.memory_bytes, .remaining_s = 100};
    CHECK(bytes_freed(fork, sites) == doctest::Approx(1e7));
    auto first = assess(fork, sites, 1);
    CHECK(first.cost_s < assess(stranger, sites, 1).cost_s / 3);
    apply_move(fork, sites, 1);
    CHECK(assess(fork, sites, 1).reason == MoveReason::faster);
    CHECK(assess(fork, sites, 1).cost_s < first.cost_s);
    CHECK(assess(stranger, sites, 1).reason == MoveReason::no_memory);
}
