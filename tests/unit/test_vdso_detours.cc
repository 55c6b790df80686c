#include "loader/vdso/vdso_detours.h"
#include "loader/blobs.h"
#include "loader/vdso/node_vdso.h"
#include "loader/vdso/our_vdso.h"
#include "loader/restore/restore.h"
#include "loader/os/vdso_symbols.h"
#include <doctest/doctest.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <time.h>

using namespace omx;

TEST_CASE("a pointer into home's vDSO leads to ours, wherever the process is") {
    View machines = own_vdso();
    auto gettime = vdso_symbol(machines, "__vdso_clock_gettime");
    REQUIRE(gettime);
    uint64_t below = our_vdso_bytes(), bytes = below + machines.size();
    auto place =
        static_cast<std::byte*>(mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
    REQUIRE(place != MAP_FAILED);

    omx_clock clock = node_vdso().functions;             // as the runner completes it
    for (auto f : {&clock.clock_gettime, &clock.gettimeofday, &clock.time, &clock.clock_getres, &clock.getcpu})
        if (*f) *f += getauxval(AT_SYSINFO_EHDR);
    Bytes ours = vdso_with(clock, 0), copy = vdso_with_detours(machines, below);
    std::ranges::copy(ours, place);
    std::ranges::copy(copy, place + below);
    REQUIRE(mprotect(place, bytes, PROT_READ | PROT_EXEC) == 0);

    timespec before{}, there{}, after{};
    clock_gettime(CLOCK_MONOTONIC, &before);
    auto moved = reinterpret_cast<int (*)(int, timespec*)>(place + below + *gettime);
    CHECK(moved(CLOCK_MONOTONIC, &there) == 0);
    clock_gettime(CLOCK_MONOTONIC, &after);
    auto ns = [](const timespec& t) { return t.tv_sec * 1'000'000'000 + t.tv_nsec; };
    CHECK(ns(before) <= ns(there));
    CHECK(ns(there) <= ns(after));
    munmap(place, bytes);
}
