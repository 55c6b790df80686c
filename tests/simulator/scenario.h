// A small cluster whose members have found each other, and what tests and measurements ask about it.
#pragma once
#include "tests/simulator/cluster.h"

namespace omx::sim {

// $OMXSUP_TEST_SEED, or 1.
uint64_t base_seed();
double median(std::vector<double>);

struct Scenario {
    using Counts = std::vector<size_t>;
    static constexpr double kJoinS = 15;

    Scenario(const std::vector<Machine>&, uint64_t seed, double loss = 0);

    void start(size_t home, size_t count, const Program& = {});
    void run_for(double seconds) { world.clock.run_for(seconds); }
    // The time until the condition holds, or infinity if it does not within the limit.
    double time_until(const std::function<bool()>&, double limit_s);
    double time_until(const Counts& wanted, double limit_s);
    size_t moves_within(double seconds);
    // The number of processes on each node.
    [[nodiscard]] Counts counts() const;

    World world;
    Cluster cluster;
};

}  // namespace omx::sim
