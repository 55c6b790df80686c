#include <doctest/doctest.h>

#include "policy/cluster/load_ledger.h"

using namespace omx;

namespace {

constexpr NodeId kHome = 5;

struct SampledLedger {
    void sample(float load, float outside = 0, int times = 1) {
        for (int i = 0; i < times; i++) {
            ledger.record({.load = load, .outside = outside}, now += 0.25);
            ledger.record_memory({.total = 1 << 30, .available = available_mib << 20}, now);
        }
    }
    void hold(float load, float outside = 0) { sample(load, outside, 12); }
    bool admits(uint64_t move, float bound, float memory_mib = 0) {
        return ledger.grant(
            kHome,
            {.move = move, .arrives = true, .demand = 1, .bound = bound, .memory_mib = memory_mib, .lease_s = 30}, now);
    }
    bool releases(uint64_t move, float bound) {
        return ledger.grant(kHome, {.move = move, .demand = 1, .bound = bound, .lease_s = 30}, now);
    }

    LoadLedger ledger;
    double now = 0;
    uint64_t available_mib = 1000;
};

}  // namespace

TEST_CASE_FIXTURE(SampledLedger, "a stray load sample can delay a move, but not cause one") {
    hold(2);
    SUBCASE("a high one") {
        sample(5);
        CHECK(!releases(1, 2.5F));
        CHECK(!admits(2, 2.5F));
        CHECK(ledger.peak_load() == 2);
    }
    SUBCASE("a low one") {
        sample(0);
        CHECK(!admits(1, 1.5F));
    }
    CHECK(ledger.lasting_load() == 2);
}

TEST_CASE_FIXTURE(SampledLedger, "balanced load counts from its second sample, and outside load after two seconds") {
    hold(0);
    sample(3, 1, 2);
    CHECK(ledger.lasting_load() == 2);
    sample(3, 1, 6);
    CHECK(ledger.current().outside == 0);
    sample(3, 1);
    CHECK(ledger.current().outside == 1);
    CHECK(ledger.lasting_load() == 3);
    sample(2);
    CHECK(ledger.current().outside == 0);
    CHECK(ledger.peak_load() == 3);
}

TEST_CASE_FIXTURE(SampledLedger, "a granted claim counts at once, and once only") {
    hold(1);
    CHECK(admits(1, 1.5F));
    CHECK(admits(1, 1.5F));
    CHECK(ledger.current().load == 2);
    CHECK(!admits(2, 1.5F));
    CHECK(!ledger.grant(kHome + 1, {1, true, 1, 1.5F}, now));
    CHECK(releases(3, 1.5F));
    CHECK(!releases(4, 1.5F));
}

TEST_CASE_FIXTURE(SampledLedger, "the load does not dip when a claim is settled") {
    hold(1);
    REQUIRE(admits(1, 1.5F));
    CHECK(!ledger.settle(kHome + 1, {1, true}, now));
    CHECK(ledger.settle(kHome, {1, true}, now).has_value());
    CHECK(!ledger.settle(kHome, {1, true}, now));
    CHECK(!ledger.has_claims());
    CHECK(ledger.current().load == 2);
    sample(2);
    CHECK(ledger.lasting_load() == 2);
}

TEST_CASE_FIXTURE(SampledLedger, "a claim that comes to nothing leaves no load behind") {
    hold(1);
    REQUIRE(admits(1, 1.5F));
    SUBCASE("its move fails") { ledger.settle(kHome, {1, false}, now); }
    SUBCASE("its lease ends") {
        sample(1, 0, 120);
        CHECK(ledger.has_claims());
        sample(1);
    }
    CHECK(ledger.current().load == 1);
}

TEST_CASE_FIXTURE(SampledLedger, "a node admits no guest that it has no room for") {
    hold(0);
    REQUIRE(admits(1, 9, 600));
    SUBCASE("the memory is claimed") { CHECK(!admits(2, 9, 600)); }
    SUBCASE("its own users need the CPU") {
        hold(1, 1);
        CHECK(!admits(2, 9));
    }
    SUBCASE("it is leaving") {
        ledger.record({.leaving = true}, now);
        CHECK(!admits(2, 9));
        CHECK(releases(3, 0));
    }
    SUBCASE("it has too many claims") {
        for (uint64_t move = 2; move <= LoadLedger::kMaxClaims; move++) ledger.reserve(kHome, {.move = move}, now);
        CHECK(!admits(0, 9));
    }
}

TEST_CASE_FIXTURE(SampledLedger, "a node that is short of memory releases only as many guests as cure that") {
    available_mib = 40;
    hold(0);
    auto releases_for_memory = [&](uint64_t move) {
        return ledger.grant(kHome + move,
                            {.move = move, .memory_mib = 100, .ignores_load = true, .shortage_in_s = 3, .lease_s = 30},
                            now);
    };
    CHECK(releases_for_memory(1));
    CHECK_FALSE(releases_for_memory(2));
    CHECK_FALSE(admits(3, 9, 10));
}
