// The rivals that place a job once, when it starts.
#include "tests/simulator/rivals.h"

namespace omx::sim {
namespace {

void place(World& world, Job& job, size_t node) {
    if (node != job.node) world.move(job, node, [](bool) {});
}

}  // namespace

void schedule_round_robin(World& world) {
    world.on_start.emplace_back([&world](Job& job) { place(world, job, job.id % world.size()); });
}

void schedule_two_choices(World& world) {
    world.on_start.emplace_back([&world](Job& job) {
        size_t first = world.random.below(world.size()), second = world.random.below(world.size());
        size_t best = world.load(second) < world.load(first) ? second : first;
        if (world.load(best) + job.demand() < world.load(job.home)) place(world, job, best);
    });
}

}  // namespace omx::sim
