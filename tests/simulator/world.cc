#include "tests/simulator/world.h"

#include <utility>

namespace omx::sim {

double Job::demand() const {
    return program.activity * program.processes / (1 + (is_away() ? program.calls_per_cpu_s * 2 * kLatencyS : 0));
}

double Job::memory_bytes(double now) const {
    return program.growth > 0 ? std::min(program.memory_bytes, program.growth * (now - started)) : program.memory_bytes;
}

World::World(const std::vector<Machine>& machines, uint64_t seed) : random(seed) {
    nodes_.reserve(machines.size());
    for (const auto& machine : machines) nodes_.push_back({.machine = machine});
}

Job& World::start_on(size_t home, size_t node, const Program& program) {
    auto& job = jobs_.emplace_back(Job{.id = jobs_.size(), .program = program, .home = home, .started = clock.now()});
    add(job, node);
    for (const auto& observer : on_start) observer(job);
    return job;
}

void World::end(Job& job) {
    remove(job);
    job.ended = true;
    for (const auto& observer : on_end) observer(job);
}

void World::move(Job& job, size_t target, OnMoveEnd on_move_end) {
    constexpr double kLeastS = 0.05, kMostS = 0.2;
    job.moving = true;
    double seconds = random.uniform(kLeastS, kMostS) + job.memory_bytes(clock.now()) / kLinkBytesPerS;
    nodes_[target].arriving[&job] = clock.now();
    clock.after(seconds, [this, &job, target, tell = std::move(on_move_end)] {
        job.moving = false;
        nodes_[target].arriving.erase(&job);
        bool moved = !job.ended && !machine(target).rejects_moves;
        if (moved) {
            remove(job);
            add(job, target);
            job.moves++;
        }
        (moved ? moves_ : failed_moves_)++;
        tell(moved);
    });
}

void World::change(size_t node, const Machine& machine) {
    update(node);
    nodes_[node].machine = machine;
    schedule_next_end(node);
}

void World::change(Job& job, const Program& program) {
    update(job.node);
    job.program = program;
    schedule_next_end(job.node);
}

double World::load(size_t node) const {
    double sum = machine(node).outside;
    for (const auto* job : jobs_on(node)) sum += job->demand();
    return sum;
}

double World::memory_in_use(size_t node) const {
    double sum = 0, now = clock.now();
    for (const auto* job : jobs_on(node)) sum += job->memory_bytes(now);
    for (auto [job, since] : nodes_[node].arriving)
        sum += std::min(job->memory_bytes(now), (now - since) * kLinkBytesPerS);
    return sum;
}

double World::cpu_rate(const Job& job, double load) const {
    const auto& host = machine(job.node);
    return job.demand() * std::min(1.0, host.cpus / load) * (job.is_away() ? host.guest_share : 1);
}

void World::update(size_t index) {
    auto& node = nodes_[index];
    double elapsed = clock.now() - std::exchange(node.updated, clock.now());
    double threads = load(index);
    node.load_seconds += elapsed * threads;
    for (auto* job : node.jobs) {
        double cpu_s = elapsed * cpu_rate(*job, threads);
        job->cpu_s += cpu_s;
        job->done_s += cpu_s * node.machine.speed;
        job->runnable_s += elapsed * job->demand();
    }
}

void World::add(Job& job, size_t node) {
    update(node);
    job.node = node;
    nodes_[node].jobs.push_back(&job);
    schedule_next_end(node);
}

void World::remove(Job& job) {
    update(job.node);
    std::erase(nodes_[job.node].jobs, &job);
    schedule_next_end(job.node);
}

void World::schedule_next_end(size_t index) {
    auto& node = nodes_[index];
    auto version = ++node.version;
    double threads = load(index), soonest = std::numeric_limits<double>::infinity();
    Job* first = nullptr;
    for (auto* job : node.jobs) {
        double left_s = (job->program.work_s - job->done_s) / (cpu_rate(*job, threads) * node.machine.speed);
        if (left_s < soonest) soonest = left_s, first = job;
    }
    if (!first) return;
    clock.after(std::max(0.0, soonest), [this, &node, version, first] {
        if (node.version == version) end(*first);
    });
}

}  // namespace omx::sim
