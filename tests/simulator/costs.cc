#include "tests/simulator/costs.h"

#include <ctime>

#include "tests/simulator/scenario.h"

namespace omx::sim {
namespace {

// Every node is about as busy as home, so each process is tried against all candidates and none moves.
double decision_s(size_t peers, int32_t processes, uint64_t seed) {
    constexpr int kDecisions = 5000;
    constexpr double kNow = 100;
    Random random(seed);
    ClusterMember member({.id = 1}, {.send = [](const UdpAddress&, const Datagram&) {},
                                     .judge = [](const NodeDescription&) { return NodeFit(); }});
    auto load = static_cast<float>(processes);
    for (size_t node = 1; node <= peers; node++) {
        NodeState busy{.load = load + static_cast<float>(random.below(3)), .free_mib = 1024};
        member.receive({.sender = node + 1, .load = busy, .body = GossipProbe()}, address_of(node),
                       kNow - random.uniform(0, 60));
    }
    Report report;
    for (int32_t pid = 1; pid <= processes; pid++)
        report.processes.push_back({.pid = pid, .group = pid, .measured = true, .usage = {1, 1 / load}, .busy_s = 10});
    member.balancer().on_report(1, report, kNow);
    member.tick({.load = load, .outside = load}, {}, kNow);
    auto began = std::clock();
    for (int i = 0; i < kDecisions; i++) member.balancer().decide(kNow);
    return static_cast<double>(std::clock() - began) / CLOCKS_PER_SEC / kDecisions;
}

double bytes_per_node_and_s(size_t nodes, size_t jobs, uint64_t seed) {
    constexpr double kPeriodS = 60;
    Scenario scenario(std::vector<Machine>(nodes), seed);
    scenario.start(0, jobs);
    scenario.run_for(kPeriodS);
    auto before = scenario.cluster.network.bytes_sent();
    scenario.run_for(kPeriodS);
    return static_cast<double>(scenario.cluster.network.bytes_sent() - before) / kPeriodS / static_cast<double>(nodes);
}

void print_time_to_balance(uint64_t seed) {
    std::vector<double> seconds, moves;
    for (uint64_t i = 0; i < 20; i++) {
        Scenario scenario(std::vector<Machine>(8), seed + i);
        scenario.start(0, 32);
        seconds.push_back(scenario.time_until(Scenario::Counts(8, 4), 60));
        moves.push_back(static_cast<double>(scenario.world.moves()));
    }
    fmt::print("32 jobs spread over 8 nodes in {:.2f} s with {} moves (median of 20; at most {:.2f} s and {} moves).\n",
               median(seconds), median(moves), std::ranges::max(seconds), std::ranges::max(moves));
}

}  // namespace

void print_costs(uint64_t seed) {
    for (int32_t processes : {8, 32})
        fmt::print("A decision for {} processes among 1000 nodes takes {:.0f} µs of CPU time.\n", processes,
                   1e6 * decision_s(1000, processes, seed));
    for (size_t jobs : {0, 64})
        fmt::print("Each of 64 nodes sends {:.0f} bytes of UDP payload a second while one home has {} jobs.\n",
                   bytes_per_node_and_s(64, jobs, seed), jobs);
    print_time_to_balance(seed);
}

}  // namespace omx::sim
