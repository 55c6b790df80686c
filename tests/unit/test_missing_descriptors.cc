#include <doctest/doctest.h>
#include <fcntl.h>

#include "supervisor/process/state/missing_descriptors.h"

namespace omx {
namespace {

ToldCall open_as(int number, uint64_t flags = 0) { return {.op = op(SYS_openat, {~0ULL, 0, flags}), .opens = number}; }

TEST_CASE("missing descriptors: a placeholder takes the number once the limit allows it") {
    MissingDescriptors missing;
    CHECK(missing.on_failure(open_as(20), 16).empty());
    CHECK_FALSE(missing.has_any_below(16));
    auto calls = missing.placeholders_below(1024);
    REQUIRE(calls.size() == 1);
    CHECK((calls[0].op.args[2] & O_PATH));

    calls = missing.on_result(calls[0], 5);
    REQUIRE(calls.size() == 2);
    CHECK(calls[0].op.nr == SYS_dup3);
    CHECK(calls[1].op.args[0] == 5);
    CHECK(missing.has(20));
    CHECK(missing.on_result(calls[0], 20).empty());
    CHECK_FALSE(missing.has(20));
    CHECK(missing.affects_guest());
}

TEST_CASE("missing descriptors: a failed dup2 still closes its target") {
    MissingDescriptors missing;
    auto calls = missing.on_failure({.op = op(SYS_dup2, {20, 0}), .opens = 0}, 16);
    REQUIRE(calls.size() == 2);
    CHECK(calls[0].op.nr == SYS_close);
    missing.follow(calls[0].op);
    CHECK(missing.has(0));
    CHECK(missing.on_failure(calls[1], 16).empty());
    CHECK(missing.has(0));
}

TEST_CASE("missing descriptors: they end as open ones do") {
    MissingDescriptors missing;
    for (int number = 20; number < 26; number++) missing.on_failure(open_as(number, number == 20 ? O_CLOEXEC : 0), 16);
    missing.follow(op(SYS_close, {21}));
    missing.follow(op(SYS_fcntl, {22, F_SETFD, FD_CLOEXEC}));
    missing.follow(op(SYS_dup2, {1, 23}));
    missing.follow(op(SYS_close_range, {25, ~0U}));
    CHECK(missing.placeholders_below(1024).size() == 3);
    missing.on_exec();
    CHECK(missing.placeholders_below(1024).size() == 1);
    CHECK(missing.has(24));
}

}  // namespace
}  // namespace omx
