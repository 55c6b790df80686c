// Processes and save files bring addresses in omxsup's vDSO from other releases. These are the ones of 0.4.0.
#include <doctest/doctest.h>

#include <vector>

#include "loader/blobs.h"
#include "loader/os/vdso_symbols.h"
#include "loader/vdso/our_vdso.h"

using namespace omx;

TEST_CASE("the vDSO has its released size, and each symbol its released address") {
    CHECK(our_vdso_bytes() == 8192);
    CHECK(vdso_symbol(our_vdso(), "__omx_clock") == 0x580);
    CHECK(vdso_symbol(our_vdso(), "__vdso_clock_gettime") == 0x7f0);
    CHECK(vdso_symbol(our_vdso(), "__vdso_gettimeofday") == 0xb10);
    CHECK(vdso_symbol(our_vdso(), "__vdso_time") == 0xc70);
    CHECK(vdso_symbol(our_vdso(), "__vdso_clock_getres") == 0xdc0);
    CHECK(vdso_symbol(our_vdso(), "__vdso_getcpu") == 0xe00);
    CHECK(vdso_symbol(our_vdso(), "__omx_wait") == 0xe7d);
    CHECK(vdso_symbol(our_vdso(), "__omx_rest") == 0xee6);
}

TEST_CASE("each system call of the vDSO has its released address") {
    const std::vector<size_t> released{0x8fd, 0x91e, 0x979, 0xa46, 0xaf4, 0xc08, 0xc23,
                                       0xd36, 0xdab, 0xdfb, 0xe76, 0xe7d, 0xe81, 0xee6};
    const View code = our_vdso();
    std::vector<size_t> found;
    for (size_t at = 0x7f0; at < 0xf82; at++) {
        if (code[at] == std::byte{0x0f} && code[at + 1] == std::byte{0x05}) found.push_back(at);
    }
    CHECK(found == released);
}
