#include "loader/dump/capture.h"
#include "loader/image/protection_keys.h"
#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>

using namespace omx;

namespace {

Region region(uint64_t page, uint32_t prot, uint32_t key) {
    return {.start = page << 12, .end = (page + 1) << 12, .prot = prot, .traits = key * trait::first_of_key | trait::dont_fork};
}

std::vector<uint64_t> arguments(const SystemCalls& calls, uint32_t nr, size_t which) {
    std::vector<uint64_t> all;
    for (auto& call : calls)
        if (call.nr == nr) all.push_back(call.args[which]);
    return all;
}

}  // namespace

TEST_CASE("protection keys: a memory map tells each mapping's") {
    std::vector<MapsEntry> maps;
    auto parsed = parse_smaps("1000-2000 rw-p 00000000 00:00 0 \nSize:  4 kB\nProtectionKey:        15\nVmFlags: rd wr mw dc \n"
                            "2000-3000 rw-p 00000000 00:00 0 \nSize:  4 kB\nProtectionKey:         0\nVmFlags: rd wr mw \n", maps);
    REQUIRE(parsed);
    CHECK(maps[0].traits == (15 * trait::first_of_key | trait::dont_fork));
    CHECK(maps[1].traits == 0);
}

TEST_CASE("protection keys: those that were refused only for the address are the process's") {
    CHECK(keys_told(std::vector<int64_t>{-EINVAL, -ENOMEM, -EINVAL, -ENOMEM}) == 0b10100);
}

TEST_CASE("protection keys: the kernel's own is left free for it, one that was freed is given all the same") {
    Image image;
    image.regions = {region(1, PROT_READ, 0), region(2, PROT_EXEC, 5)};
    CHECK_FALSE(uses_protection_keys(image));
    image.keys = 0b1100;
    image.regions.push_back(region(3, PROT_EXEC, 2)), image.regions.push_back(region(4, PROT_READ, 7));
    CHECK(uses_protection_keys(image));
    CHECK(arguments(taking_all_keys(image), SYS_pkey_alloc, 0).size() == 15);
    CHECK(arguments(taking_all_keys(image), SYS_pkey_free, 0) == std::vector<uint64_t>{5});
    CHECK(arguments(giving_regions_their_keys(image), SYS_pkey_mprotect, 3) == std::vector<uint64_t>{2, 7});
    CHECK(arguments(giving_back_other_keys(image), SYS_pkey_free, 0) == std::vector<uint64_t>{1, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15});
}
