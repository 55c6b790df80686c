// Whether machines run out of memory, and with how many moves that is avoided.
#include <doctest/doctest.h>

#include "tests/simulator/scenario.h"

using namespace omx;
using namespace omx::sim;

namespace {

constexpr double kGb = 1e9, kMb = 1e6, kAsleep = 1e-3;

// The greatest share of its memory that any machine has in use meanwhile. Above 1 it swaps.
double peak_use_within(Scenario& s, double seconds) {
    double peak = 0;
    s.time_until(
        [&] {
            for (size_t node = 0; node < s.world.size(); node++)
                peak = std::max(peak, s.world.memory_in_use(node) / s.world.machine(node).memory_bytes);
            return false;
        },
        seconds);
    return peak;
}

}  // namespace

TEST_SUITE_BEGIN("ushering");

TEST_CASE("with 70 % of a mixed cluster's memory in use, no node swaps") {
    for (uint64_t seed = base_seed(); seed != base_seed() + 20; seed++) {
        CAPTURE(seed);
        Random random(~seed);
        std::vector<Machine> machines;
        double room = 0;
        for (double gb : {4, 4, 4, 8, 8, 16}) {
            machines.push_back(
                {.cpus = 1U << random.below(4), .speed = random.uniform(1, 2), .memory_bytes = gb * kGb});
            room += 0.7 * gb * kGb;
        }
        Scenario s(machines, seed);
        s.cluster.network.encodes = false;
        // All jobs start on two small machines, which could hold a quarter of them.
        double peak = 0;
        for (;;) {
            double bytes = random.uniform(100 * kMb, 1200 * kMb);
            room -= bytes;
            if (room < 0) break;
            s.start(random.below(2), 1,
                    {.memory_bytes = bytes,
                     .growth = random.uniform(5 * kMb, 30 * kMb),
                     .activity = random.chance(0.5) ? 1 : kAsleep});
            peak = std::max(peak, peak_use_within(s, random.exponential(5)));
        }
        CHECK(std::max(peak, peak_use_within(s, 300)) <= 1);
        CHECK(s.world.moves() < 3 * s.world.jobs().size());
    }
}

TEST_CASE("a busy process that was ushered stays away, although home has a free CPU") {
    Scenario s({{.cpus = 4, .memory_bytes = kGb}, {.cpus = 2}}, base_seed());
    s.start(0, 3, {.memory_bytes = 400 * kMb, .growth = 20 * kMb});
    CHECK(peak_use_within(s, 40) <= 1);
    CHECK(s.counts()[1] >= 1);
    CHECK(s.moves_within(600) == 0);
}

TEST_CASE("without room anywhere nothing moves, and why says so") {
    Scenario s(std::vector<Machine>(2, {.cpus = 4, .memory_bytes = kGb}), base_seed());
    s.world.start(1, {.memory_bytes = 800 * kMb});
    s.run_for(10);
    const auto& job = s.world.start(0, {.memory_bytes = 970 * kMb});
    CHECK(s.moves_within(60) == 0);
    auto said = s.cluster.member(0).balancer().why(pid_of(job), s.world.clock.now());
    CHECK(said.reason == "home is short of memory, but no other machine has room for it");
}

TEST_SUITE_END();
