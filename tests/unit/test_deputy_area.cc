#include <doctest/doctest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "protocol/base/unique_fd.h"
#include "supervisor/process/parasite/deputy_area.h"

using namespace omx;

namespace {

// Free under the address sanitizer too.
constexpr uint64_t kBase = 0x200000000000, kSpan = 1 << 30;

// This process plays the deputy.
class Mapping {
public:
    Mapping() {
        const UniqueFd file(memfd_create("area", MFD_CLOEXEC));
        REQUIRE(mmap(at(0), OMX_PAGE, PROT_READ, MAP_SHARED | MAP_FIXED_NOREPLACE, file.get(), 0) == at(0));
    }
    ~Mapping() { munmap(at(0), kSpan); }
    Mapping(const Mapping&) = delete;
    Mapping& operator=(const Mapping&) = delete;

    static void* at(uint64_t offset) { return reinterpret_cast<void*>(kBase + offset); }
    static bool has(uint64_t bytes) { return msync(at(0), bytes, MS_ASYNC) == 0; }
    // False if the operations behind these would be skipped.
    static bool run(std::vector<SlotOp>& ops) {
        for (auto& each : ops) {
            each.result = syscall(each.nr, each.args[0], each.args[1], each.args[2], each.args[3]);
            if (each.result < 0 && (each.flags & OMX_OP_STOP_ON_ERROR)) return false;
        }
        return true;
    }
};

}  // namespace

TEST_CASE("the threads of a deputy may grow its area in any order") {
    constexpr std::array<uint64_t, 3> kSizes{3 * OMX_PAGE, 100 * OMX_PAGE, 101 * OMX_PAGE};
    std::array<size_t, 3> order{0, 1, 2};
    do {
        const Mapping mapping;
        DeputyArea area(kBase, OMX_PAGE);
        std::array ops{area.growth_to(kSizes[0]), area.growth_to(kSizes[1]), area.growth_to(kSizes[2])};
        for (const size_t thread : order) {
            CHECK(Mapping::run(ops.at(thread)));
            CHECK(Mapping::has(kSizes.at(thread)));
            area.note_results(ops.at(thread));
        }
        CHECK(area.growth_to(kSizes[2]).empty());
    } while (std::ranges::next_permutation(order).found);
}

TEST_CASE("an area grows past a guard page, a step that was never run, and one that has failed") {
    const Mapping mapping;
    DeputyArea area(kBase, OMX_PAGE);
    area.growth_to(4 * OMX_PAGE);
    auto ops = area.growth_to(8 * OMX_PAGE);
    REQUIRE(Mapping::run(ops));
    area.note_results(ops);
    REQUIRE(mprotect(Mapping::at(2 * OMX_PAGE), OMX_PAGE, PROT_NONE) == 0);
    REQUIRE(mmap(Mapping::at(kSpan / 2), OMX_PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) !=
            MAP_FAILED);
    ops = area.growth_to(kSpan);
    CHECK_FALSE(Mapping::run(ops));
    area.note_results(ops);
    ops = area.growth_to(20 * OMX_PAGE);
    CHECK(Mapping::run(ops));
    CHECK(Mapping::has(20 * OMX_PAGE));
}

TEST_CASE("thousands of blocked calls need few steps") {
    DeputyArea area(kBase, OMX_PAGE);
    for (uint64_t thread = 1; thread < 16000; thread++) area.growth_to(thread << 16);
    CHECK(area.growth_to(uint64_t{16000} << 16).size() < OMX_MAX_OPS / 2);
}
