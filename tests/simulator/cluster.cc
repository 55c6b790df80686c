#include "tests/simulator/cluster.h"

namespace omx::sim {
namespace {

constexpr ClientId kClient = 1;
constexpr int kMaxSpikesInARow = 4;  // A longer run would be real load, not noise.

}  // namespace

Cluster::Cluster(World& world, size_t max_peers)
    : network(world,
              [this](size_t to, const Datagram& datagram, const UdpAddress& from) {
                  if (nodes_[to].member) member(to).receive(datagram, from, world_.clock.now());
              }),
      world_(world),
      max_peers_(max_peers) {
    for (size_t node = 0; node < world.size(); node++) {
        nodes_.push_back({.supervisor = Supervisor(world)});
        by_address_[address_of(node).text()] = node;
        world.clock.after(world.random.uniform(), [this, node] { start(node); });
    }
    world.on_start.emplace_back([this](Job& job) { adopt(job); });
}

void Cluster::start(size_t node) {
    auto id = nodes_[node].id = world_.random.bits() | 1;
    nodes_[node].member = std::make_unique<ClusterMember>(
        ClusterMember::Setup{id, {.name = fmt::format("n{}", node)}, "user", max_peers_},
        ClusterMember::Hooks{
            .send = [this, node](const UdpAddress& to, const Datagram& sent) { network.send(node, to, sent); },
            .propose =
                [this, node](ClientId, const Proposal& proposal) {
                    world_.clock.after(0, [this, node, proposal] { propose(node, proposal); });
                },
            .log = [this](const std::string& line) { log(line); },
            .judge = [](const NodeDescription& description) { return NodeFit{.name = description.name}; },
            .measure_memory = [this, node](int32_t) { return memory_of(node); },
            .answer =
                [this, node](ClientId job, const TaskVerdict& verdict) {
                    auto target = verdict.node.empty() ? node : by_address_.at(verdict.node);
                    if (!verdict.waits)
                        world_.clock.after(0,
                                           [this, job, pid = verdict.pid, target] { streams_.at(job)(pid, target); });
                }});
    member(node).membership().add_seed(address_of(0));
    tick(node, id);
}

NodeState Cluster::sample(size_t node) {
    auto& random = world_.random;
    const auto& machine = world_.machine(node);
    // A sample counts whole threads, so one that is runnable at times is caught by chance.
    auto caught = [&](double threads) { return static_cast<float>(std::floor(threads + random.uniform())); };
    NodeState load{.speed = static_cast<float>(machine.speed), .cpus = static_cast<uint16_t>(machine.cpus)};
    auto& in_a_row = nodes_[node].spikes_in_a_row;
    in_a_row = in_a_row < kMaxSpikesInARow && random.chance(spikes) ? in_a_row + 1 : 0;
    load.load = load.outside = caught(machine.outside + (in_a_row ? random.uniform(1, 2) : 0));
    bool misses_one = random.chance(dips);
    for (const auto* job : world_.jobs_on(node)) {
        float threads = caught(std::max(0.0, job->demand() - (std::exchange(misses_one, false) ? 1 : 0)));
        load.load += threads;
        if (job->is_away())
            load.guests++;
        else
            load.outside += threads;
    }
    return load;
}

MemoryStatus Cluster::memory_of(size_t node) const {
    double total = world_.machine(node).memory_bytes;
    return {static_cast<uint64_t>(total), static_cast<uint64_t>(std::max(0.0, total - world_.memory_in_use(node)))};
}

void Cluster::tick(size_t node, NodeId id) {
    constexpr double kTimerJitterS = 2e-3;
    if (!nodes_[node].member || nodes_[node].id != id) return;
    double wait_s = member(node).tick(sample(node), memory_of(node), world_.clock.now());
    world_.clock.after(wait_s + world_.random.uniform(0, kTimerJitterS), [this, node, id] { tick(node, id); });
}

ClientId Cluster::connect(OnAdmitted on_admitted) {
    return streams_.emplace(kClient + 1 + streams_.size(), std::move(on_admitted)).first->first;
}

void Cluster::adopt(Job& job) {
    auto& home = nodes_[job.home];
    home.supervisor.adopt(job);
    if (std::exchange(home.reports, true)) return;
    double phase_s = world_.random.uniform(0, Supervisor::kReportS);
    world_.clock.after(phase_s, [this, node = job.home] { report(node); });
}

void Cluster::report(size_t node) {
    auto& home = nodes_[node];
    auto [processes, details] = home.supervisor.report();
    if (home.member) home.member->balancer().on_report(kClient, processes, world_.clock.now());
    if (home.member) home.member->balancer().on_details(kClient, details);
    home.reports = home.supervisor.has_jobs();
    if (home.reports) world_.clock.after(Supervisor::kReportS, [this, node] { report(node); });
}

void Cluster::propose(size_t node, const Proposal& proposal) {
    if (!refusals.empty()) {
        world_.clock.after(0, [this, node, outcome = MoveOutcome{.move = proposal.move, .error = refusals.front()}] {
            member(node).balancer().on_outcome(outcome, world_.clock.now());
        });
        return refusals.pop_front();
    }
    auto target = proposal.node.empty() ? node : by_address_.at(proposal.node);
    nodes_[node].supervisor.carry_out(proposal, target, [this, node](MoveOutcome outcome) {
        outcome.node_fault = blames_nodes && !outcome.error.empty();
        if (nodes_[node].member) member(node).balancer().on_outcome(outcome, world_.clock.now());
    });
}

}  // namespace omx::sim
