#include <doctest/doctest.h>
#include <fmt/core.h>

#include "supervisor/job/balancing/usage_sampler.h"

using namespace omx;

namespace {

// No process can have these numbers, so nothing is read of them here.
constexpr HomePid kFirst(5'000'001), kSecond(5'000'002), kThird(5'000'003);

BalancedProcess remote(HomePid pid, uint64_t calls = 0, uint32_t moves = 1) {
    return {.pid = pid, .program = "/bin/x", .node = "10.0.0.2:7117", .moves = moves, .calls = calls};
}

std::string stat_with(int user_ticks, int system_ticks, char state = 'R') {
    return fmt::format("1 (a) b) {} 0 0 0 0 0 0 0 0 0 0 {} {} 0 0 20 0 3 0 0 0 256 0", state, user_ticks, system_ticks);
}

}  // namespace

TEST_CASE("a remote process's usage is the change between two answers of its node") {
    UsageSampler sampler;
    sampler.update({remote(kFirst, 100)}, 1000, 10);
    sampler.on_remote_stat(kFirst, stat_with(500, 50), 10);
    CHECK_FALSE(sampler.report().processes.at(0).measured);
    sampler.update({remote(kFirst, 300)}, 21000, 12);
    sampler.on_remote_stat(kFirst, stat_with(580, 70), 12);
    auto report = sampler.report().processes.at(0);
    CHECK(report.measured);
    CHECK(report.usage.cpu == doctest::Approx(0.5));
    CHECK(report.usage.user_cpu == doctest::Approx(0.4));
    CHECK(report.usage.demand == 1);
    CHECK(report.usage.calls == 100);
    CHECK(report.usage.bytes == 10000);
    CHECK(report.threads == 3);
    CHECK(report.memory_bytes == 1 << 20);

    // The counters begin anew on the next node.
    sampler.update({remote(kFirst, 300, 2)}, 21000, 13);
    sampler.on_remote_stat(kFirst, stat_with(10, 0), 13);
    CHECK_FALSE(sampler.report().processes.at(0).measured);
}

TEST_CASE("a guest that has not run since it fell asleep is idle without an answer of its node") {
    UsageSampler sampler;
    sampler.update({remote(kFirst)}, 0, 10);
    CHECK_FALSE(sampler.was_asleep(kFirst));
    sampler.on_remote_stat(kFirst, stat_with(0, 0), 10);
    CHECK_FALSE(sampler.was_asleep(kFirst));
    sampler.on_remote_stat(kFirst, stat_with(100, 0, 'S'), 11);
    REQUIRE(sampler.was_asleep(kFirst));
    sampler.on_remote_idle(kFirst, 20);
    auto report = sampler.report().processes.at(0);
    CHECK(report.measured);
    CHECK(report.usage.demand == 0);
    CHECK(report.memory_bytes == 1 << 20);

    // Its rest does not dilute what it does next.
    sampler.on_remote_stat(kFirst, stat_with(200, 0), 21);
    CHECK(sampler.report().processes.at(0).usage.cpu == doctest::Approx(1));
}

TEST_CASE("only memory that one of them may write makes processes a group") {
    constexpr std::string_view kReadOnly = "1000-2000 r--s 00000000 08:01 7 /usr/lib/gconv-modules.cache\n";
    auto shared = std::string(kReadOnly) + "3000-4000 rw-s 00000000 00:00 0 \n";
    UsageSampler sampler;
    sampler.update({remote(kFirst), remote(kSecond), remote(kThird)}, 0, 10);
    sampler.on_remote_maps(kFirst, shared);
    sampler.on_remote_maps(kSecond, kReadOnly);
    sampler.on_remote_maps(kThird, shared);
    auto all = sampler.report().processes;
    CHECK(all.at(0).group == kFirst.value);
    CHECK(all.at(1).group == kSecond.value);
    CHECK(all.at(2).group == kFirst.value);
}
