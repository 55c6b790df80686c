#include <doctest/doctest.h>

#include "supervisor/links/control/progress.h"

using namespace omx;
using namespace std::chrono_literals;

namespace {
MovedFrame has_gone(uint64_t mebibytes) { return {.bytes = mebibytes << 20, .text = "its memory goes"}; }
constexpr Progress::Time kStart{};
}  // namespace

TEST_CASE("the progress line tells pages, their rate, and what is left") {
    Progress progress(uint64_t{1000} << 20);
    CHECK(progress.line(has_gone(0), kStart, 120) == "its memory goes");
    CHECK(progress.line(has_gone(50), kStart + 9s, 120) == "its memory goes  [#-------------------]  12800 pages, 50.0 MiB");
    CHECK(progress.line(has_gone(70), kStart + 11s, 120) ==
          "its memory goes  [#-------------------]  17920 pages, 70.0 MiB  10 MiB/s  930 MiB, 1:33 left");
}

TEST_CASE("of more than was expected it doesn't say what is left") {
    Progress progress(uint64_t{10} << 20);
    progress.line(has_gone(8), kStart, 120);
    CHECK(progress.line(has_gone(12), kStart + 1s, 120) == "its memory goes  3072 pages, 12.0 MiB  4 MiB/s");
}

TEST_CASE("it is never as wide as its terminal") {
    for (size_t columns = 1; columns < 120; columns++) {
        Progress progress(uint64_t{1000} << 20);
        for (uint64_t gone : {0u, 1u, 500u}) CHECK(progress.line(has_gone(gone), kStart + 1s * gone, columns).size() < columns);
    }
}

TEST_CASE("a stall is noticed once, and again after progress") {
    Stall stall(3s, kStart);
    CHECK_FALSE(stall.begins({}, kStart + 2s));
    CHECK(stall.begins({}, kStart + 3s));
    CHECK_FALSE(stall.begins({}, kStart + 9s));
    CHECK_FALSE(stall.begins(has_gone(1), kStart + 10s));
    CHECK_FALSE(stall.begins(has_gone(2), kStart + 13s));
    CHECK(stall.begins(has_gone(2), kStart + 16s));
}
