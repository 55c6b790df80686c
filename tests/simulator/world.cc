#include "tests/simulator/world.h"

#include <set>
#include <utility>

namespace omx::sim {

double Job::wait_s() const {
    if (!is_away() || !is_calling) return 0;
    return program.calls_per_cpu_s * 2 * kLatencyS + program.bytes_per_cpu_s / link_bytes_per_s;
}

double Job::demand() const { return program.activity * program.processes / (1 + congestion * wait_s()); }

double Job::memory_bytes(double now) const {
    return program.growth > 0 ? std::min(program.memory_bytes, program.growth * (now - started)) : program.memory_bytes;
}

World::World(const std::vector<Machine>& machines, uint64_t seed) : random(seed) {
    nodes_.reserve(machines.size());
    for (const auto& machine : machines) nodes_.push_back({.machine = machine});
}

Job& World::start_on(size_t home, size_t node, const Program& program, size_t number) {
    auto& job = jobs_.emplace_back(Job{.id = jobs_.size(),
                                       .number = number ? number : new_number(),
                                       .program = program,
                                       .home = home,
                                       .started = clock.now()});
    job.link_bytes_per_s = machine(home).link_bytes_per_s;
    job.is_calling = program.computing_s == 0;
    job.phase_end_s = job.is_calling ? program.calling_s : program.computing_s;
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
    note_caller(job);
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
    return job.demand() * std::min(1.0, (host.cpus - nodes_[job.node].serving) / load) *
           (job.is_away() ? host.guest_share : 1);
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
        if (!job->is_calling) continue;
        job->calls += cpu_s * job->program.calls_per_cpu_s;
        job->bytes += cpu_s * job->program.bytes_per_cpu_s;
        if (job->wait_s() > 0) job->link_s += elapsed * job->program.activity;
    }
}

void World::note_caller(Job& job) {
    if (!job.is_away() || job.program.calls_per_cpu_s + job.program.bytes_per_cpu_s == 0) return;
    auto& home = nodes_[job.home];
    home.callers[job.id] = &job;
    job.congestion = home.congestion;
    if (!std::exchange(home.is_serving, true)) clock.after(0, [this, index = job.home] { serve_guests(index); });
}

// Waits grow until the guests need no more than home's link and CPUs can give.
void World::serve_guests(size_t index) {
    constexpr double kStepS = 0.05, kCallS = 100e-6, kCopyBytesPerS = 400e6, kMostOfCpus = 0.95, kGrowth = 1.03;
    auto& home = nodes_[index];
    std::set<size_t> touched{index};
    for (auto [id, job] : home.callers) touched.insert(job->node);
    for (auto node : touched) update(node);
    auto fits = [&] {
        for (auto [id, job] : home.callers) job->congestion = home.congestion;
        double bytes = 0, calls = 0;
        for (auto node : touched) {
            double threads = load(node);
            for (const auto* job : jobs_on(node)) {
                double rate = job->home == index && job->wait_s() > 0 ? cpu_rate(*job, threads) : 0;
                bytes += rate * job->program.bytes_per_cpu_s, calls += rate * job->program.calls_per_cpu_s;
            }
        }
        home.serving = calls * kCallS + bytes / kCopyBytesPerS;
        return bytes <= home.machine.link_bytes_per_s && home.serving <= kMostOfCpus * home.machine.cpus;
    };
    home.congestion = std::max(1.0, home.congestion / 2);
    while (!fits()) home.congestion *= kGrowth;
    for (auto node : touched) schedule_next_end(node);
    home.is_serving = !home.callers.empty();
    if (home.is_serving) clock.after(kStepS, [this, index] { serve_guests(index); });
}

void World::end_phase(Job& job) {
    if (job.phase_end_s >= job.program.work_s) return end(job);
    update(job.node);
    job.is_calling = !job.is_calling;
    job.phase_end_s += job.is_calling ? job.program.calling_s : job.program.computing_s;
    schedule_next_end(job.node);
}

void World::add(Job& job, size_t node) {
    update(node);
    job.node = node;
    note_caller(job);
    nodes_[node].jobs.push_back(&job);
    schedule_next_end(node);
}

void World::remove(Job& job) {
    update(job.node);
    std::erase(nodes_[job.node].jobs, &job);
    nodes_[job.home].callers.erase(job.id);
    schedule_next_end(job.node);
}

void World::schedule_next_end(size_t index) {
    auto& node = nodes_[index];
    auto version = ++node.version;
    double threads = load(index), soonest = std::numeric_limits<double>::infinity();
    Job* first = nullptr;
    for (auto* job : node.jobs) {
        double left_s = (std::min(job->program.work_s, job->phase_end_s) - job->done_s) /
                        (cpu_rate(*job, threads) * node.machine.speed);
        if (left_s < soonest) soonest = left_s, first = job;
    }
    if (!first) return;
    clock.after(std::max(0.0, soonest), [this, &node, version, first] {
        if (node.version == version) end_phase(*first);
    });
}

}  // namespace omx::sim
