#include "tests/simulator/task_stream.h"

#include <numeric>

namespace omx::sim {

TaskStream::TaskStream(Scenario& scenario, size_t home, size_t width, const Program& program)
    : scenario_(scenario), home_(home), width_(width), program_(program), finished_(scenario.world.size()) {
    auto& world = scenario.world;
    for (size_t node = 0; node < world.size(); node++) nodes_[address_of(node).text()] = node;
    world.on_end.emplace_back([this](const Job& job) {
        if (job.home != home_) return;
        finished_[job.node]++;
        start_task();
    });
    renew_slots();
    for (size_t i = 0; i < width; i++) start_task();
}

float TaskStream::load_on(size_t node) const {
    return static_cast<float>(std::ranges::count(scenario_.world.jobs_on(node), home_, &Job::home));
}

void TaskStream::renew_slots() {
    constexpr ClientId kSlotClient = 2;
    constexpr double kRenewalS = 0.4;
    auto& clock = scenario_.world.clock;
    SlotRequest request{.tasks = static_cast<float>(width_), .load_at_home = load_on(home_)};
    for (const auto& [address, node] : nodes_)
        if (node != home_ && (finished_[node] > 0 || load_on(node) > 0))
            request.nodes.push_back({address, load_on(node)});
    slots_.replace(scenario_.cluster.member(home_).balancer().grant_slots(kSlotClient, request, clock.now()));
    clock.after(kRenewalS, [this] { renew_slots(); });
}

void TaskStream::start_task() {
    constexpr float kExecCostS = 0.005F;
    auto& world = scenario_.world;
    auto cpu_s = static_cast<float>(program_.work_s);
    ProgramRun forecast{.cpu_s = cpu_s,
                        .calls = cpu_s * static_cast<float>(program_.calls_per_cpu_s),
                        .memory_bytes = static_cast<float>(program_.memory_bytes)};
    auto load_at = [this](const NodeSlots& node) { return load_on(nodes_.at(node.address)); };
    auto choice = slots_.choose(workload_of(forecast, {}), kExecCostS, load_on(home_), load_at, world.clock.now());
    auto program = program_;
    program.work_s *= world.random.uniform(0.5, 1.5);
    world.start_on(home_, choice.node ? nodes_.at(choice.node->address) : home_, program);
}

double TaskStream::rate_over(double seconds) {
    auto count = [this] { return static_cast<double>(std::reduce(finished_.begin(), finished_.end())); };
    double before = count();
    scenario_.run_for(seconds);
    return (count() - before) / seconds;
}

}  // namespace omx::sim
