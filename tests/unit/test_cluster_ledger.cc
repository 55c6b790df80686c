#include <doctest/doctest.h>

#include "policy/cluster/load_ledger.h"

using namespace omx;

namespace {

constexpr NodeId kHome = 5;

struct SampledLedger {
    void sample(float load, float outside = 0, int times = 1) {
        for (int i = 0; i < times; i++)
            ledger.record({.load = load, .outside = outside, .free_mib = 1000}, now += 0.25);
    }
    void hold(float load, float outside = 0) { sample(load, outside, 12); }
    bool admits(uint64_t move, float bound, float memory_mib = 0) {
        return ledger.grant(kHome, {move, true, 1, bound, memory_mib, 30}, now);
    }
    bool releases(uint64_t move, float bound) { return ledger.grant(kHome, {move, false, 1, bound, 0, 30}, now); }

    LoadLedger ledger;
    double now = 0;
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
    CHECK(!ledger.settle(kHome + 1, {1, true}));
    CHECK(ledger.settle(kHome, {1, true}).has_value());
    CHECK(!ledger.settle(kHome, {1, true}));
    CHECK(!ledger.has_claims());
    CHECK(ledger.current().load == 2);
    sample(2);
    CHECK(ledger.lasting_load() == 2);
}

TEST_CASE_FIXTURE(SampledLedger, "a claim that comes to nothing leaves no load behind") {
    hold(1);
    REQUIRE(admits(1, 1.5F));
    SUBCASE("its move fails") { ledger.settle(kHome, {1, false}); }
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
