#include "tests/simulator/scenario.h"

#include <cstdlib>

namespace omx::sim {

uint64_t base_seed() {
    const char* text = std::getenv("OMXSUP_TEST_SEED");
    return text ? std::strtoull(text, nullptr, 0) : 1;
}

double median(std::vector<double> values) {
    std::ranges::sort(values);
    return (values[(values.size() - 1) / 2] + values[values.size() / 2]) / 2;
}

Scenario::Scenario(const std::vector<Machine>& machines, uint64_t seed, double loss)
    : world(machines, seed), cluster(world) {
    cluster.network.loss = loss;
    if (std::getenv("OMXSUP_SIMULATOR_LOG"))
        cluster.log = [this](const std::string& line) { fmt::print(stderr, "{:8.3f} {}\n", world.clock.now(), line); };
    run_for(kJoinS);
}

void Scenario::start(size_t home, size_t count, const Program& program) {
    for (size_t i = 0; i < count; i++) world.start(home, program);
}

double Scenario::time_until(const std::function<bool()>& holds, double limit_s) {
    constexpr double kStepS = 0.05;
    double began = world.clock.now();
    while (!holds()) {
        if (world.clock.now() - began > limit_s) return std::numeric_limits<double>::infinity();
        run_for(kStepS);
    }
    return world.clock.now() - began;
}

double Scenario::time_until(const Counts& wanted, double limit_s) {
    return time_until([&] { return counts() == wanted; }, limit_s);
}

size_t Scenario::moves_within(double seconds) {
    auto before = world.moves();
    run_for(seconds);
    return world.moves() - before;
}

Scenario::Counts Scenario::counts() const {
    Counts processes(world.size());
    for (size_t node = 0; node < world.size(); node++)
        for (const auto* job : world.jobs_on(node)) processes[node] += job->program.processes;
    return processes;
}

}  // namespace omx::sim
