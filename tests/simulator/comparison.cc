#include "tests/simulator/comparison.h"

#include "tests/simulator/cluster.h"
#include "tests/simulator/rivals.h"

namespace omx::sim {
namespace {

constexpr double kUtilisation = 0.7;
constexpr double kShape = 1.1, kShortestS = 10, kLongestS = 300;
constexpr double kBusyHomes = 0.2, kJobsOfBusyHomes = 0.8;
constexpr double kLeastBytes = 10e6, kMostBytes = 50e6;
constexpr int kJoinS = 20, kWarmUpS = 100, kMeasuredS = 100, kProgressS = 20;
// A cluster that does not fit the daemon's table gets small tables, which bounds the simulator's memory.
constexpr size_t kBoundedPeers = 128;

// Lifetimes follow a Pareto distribution. Longer ones than the longest are cut to it.
double draw_lifetime(Random& random) {
    return std::min(kLongestS, kShortestS * std::pow(1 - random.uniform(), -1 / kShape));
}

double mean_lifetime() { return kShortestS * (kShape - std::pow(kShortestS / kLongestS, kShape - 1)) / (kShape - 1); }

std::vector<Machine> machines_of(size_t nodes, bool are_mixed, uint64_t seed) {
    std::vector<Machine> machines(nodes);
    Random random(seed);
    if (are_mixed)
        for (auto& machine : machines) machine = {.cpus = 1U << random.below(4), .speed = random.uniform(1, 2)};
    return machines;
}

void start_jobs(World& world, Random& random, double capacity) {
    auto nodes = static_cast<double>(world.size());
    world.clock.after(random.exponential(mean_lifetime() / (kUtilisation * capacity)), [=, &world, &random] {
        double place =
            random.chance(kJobsOfBusyHomes) ? random.uniform(1 - kBusyHomes) : random.uniform(0, 1 - kBusyHomes);
        world.start(static_cast<size_t>(place * nodes),
                    {.work_s = draw_lifetime(random), .memory_bytes = random.uniform(kLeastBytes, kMostBytes)});
        start_jobs(world, random, capacity);
    });
}

struct Score {
    double slowdown = 0, moves = 0;  // Means over the jobs that end after the warm-up.
    size_t jobs = 0;
};

Score run(World& world, const char* name, uint64_t seed) {
    Random random(~seed);  // The scheduler's draws must not change the jobs.
    Score sum;
    world.on_end.emplace_back([&](const Job& job) {
        if (world.clock.now() < kJoinS + kWarmUpS) return;
        sum.slowdown += (world.clock.now() - job.started) / job.program.work_s;
        sum.moves += job.moves;
        sum.jobs++;
    });
    double capacity = 0;
    for (size_t i = 0; i < world.size(); i++) capacity += world.machine(i).cpus * world.machine(i).speed;
    world.clock.after(kJoinS, [&] { start_jobs(world, random, capacity); });
    constexpr int kTotalS = kJoinS + kWarmUpS + kMeasuredS;
    for (int done = 0; done < kTotalS; done += kProgressS) {
        fmt::print(stderr, "{} nodes, {}: {} of {} s\n", world.size(), name, done, kTotalS);
        world.clock.run_for(kProgressS);
    }
    auto jobs = static_cast<double>(sum.jobs);
    return {sum.slowdown / jobs, sum.moves / jobs, sum.jobs};
}

}  // namespace

void print_comparison(size_t nodes, bool are_mixed, uint64_t seed) {
    auto max_peers = nodes <= Membership::kMaxPeers ? Membership::kMaxPeers : kBoundedPeers;
    std::optional<Cluster> cluster;
    auto schedule_ours = [&](World& world) { cluster.emplace(world, max_peers).network.encodes = false; };
    const std::pair<const char*, std::function<void(World&)>> schedulers[] = {{"all-knowing", schedule_all_knowing},
                                                                              {"omxsup", schedule_ours},
                                                                              {"MOSIX", schedule_mosix},
                                                                              {"two choices", schedule_two_choices},
                                                                              {"round robin", schedule_round_robin}};
    auto table = fmt::format("{:12} {:>9} {:>15} {:>10} {:>7}\n", "scheduler", "slowdown", "vs. all-knowing",
                             "moves/job", "jobs");
    double best = 0;
    for (const auto& [name, schedule] : schedulers) {
        World world(machines_of(nodes, are_mixed, seed), seed);
        schedule(world);
        auto score = run(world, name, seed);
        cluster.reset();
        if (best == 0) best = score.slowdown;
        table += fmt::format("{:12} {:9.3f} {:+13.1f} % {:10.2f} {:7}\n", name, score.slowdown,
                             100 * (score.slowdown / best - 1), score.moves, score.jobs);
    }
    fmt::print("{} nodes of {} that know up to {} peers, seed {}.\n", nodes,
               are_mixed ? "1 to 8 CPUs and speeds from 1 to 2" : "one CPU", max_peers, seed);
    fmt::print("Poisson arrivals for utilisation {}; {:.0f} % of the jobs start on {:.0f} % of the nodes.\n",
               kUtilisation, 100 * kJobsOfBusyHomes, 100 * kBusyHomes);
    fmt::print("Pareto lifetimes of shape {} from {} to {} s; {} to {} MB of memory.\n", kShape, kShortestS, kLongestS,
               kLeastBytes / 1e6, kMostBytes / 1e6);
    fmt::print("Means over the jobs that end in {} s, after a warm-up of {} s.\n\n{}\n", kMeasuredS, kWarmUpS, table);
}

}  // namespace omx::sim
