#include <memory>
#include <utility>

#include "tests/simulator/rivals.h"

namespace omx::sim {
namespace {

constexpr size_t kKnownLoads = 32;
constexpr double kStabilityFactor = 1.3;

class Mosix : public std::enable_shared_from_this<Mosix> {
public:
    explicit Mosix(World& world) : world_(world), nodes_(world.size()) {}

    void tick_after(double delay_s, size_t node) {
        world_.clock.after(delay_s, [self = shared_from_this(), node] {
            self->measure(node);
            self->gossip(node);
            self->decide(node);
            self->tick_after(1, node);
        });
    }

private:
    struct Entry {
        size_t node;
        double load, time;
    };
    struct Node {
        double load_seconds = 0;
        double own = 0;   // For its own decisions: it rises slowly and falls at once.
        double told = 0;  // For the others: it rises at once and falls slowly.
        std::vector<Entry> known;
    };

    void measure(size_t index) {
        auto& node = nodes_[index];
        world_.update(index);
        double load = world_.load_seconds(index) - std::exchange(node.load_seconds, world_.load_seconds(index));
        node.own = std::min(load, (5 * node.own + 3 * load) / 8);
        node.told = std::max(load, (7 * node.told + load) / 8);
    }

    void gossip(size_t from) {
        auto to = world_.random.below(nodes_.size());
        if (to == from) return;
        auto& known = nodes_[to].known;
        auto learn = [&](const Entry& entry) {
            auto old = std::ranges::find(known, entry.node, &Entry::node);
            if (old != known.end() && old->time < entry.time) *old = entry;
            if (old == known.end() && entry.node != to) known.push_back(entry);
        };
        learn({from, nodes_[from].told, world_.clock.now()});
        std::ranges::for_each(nodes_[from].known, learn);
        std::ranges::sort(known, std::greater(), &Entry::time);
        known.resize(std::min(known.size(), kKnownLoads));
    }

    void decide(size_t index) {
        const auto& node = nodes_[index];
        auto best = std::ranges::min_element(node.known, {}, &Entry::load);
        if (best == node.known.end() || best->load + kStabilityFactor >= node.own) return;
        // It takes the process with the second highest load. Among CPU-bound ones, that is the second to have come.
        auto jobs = world_.jobs_on(index);
        std::erase_if(jobs, [](const Job* job) { return job->moving; });
        if (!jobs.empty()) world_.move(*jobs[jobs.size() > 1 ? 1 : 0], best->node, [](bool) {});
    }

    World& world_;
    std::vector<Node> nodes_;
};

}  // namespace

void schedule_mosix(World& world) {
    auto scheduler = std::make_shared<Mosix>(world);
    for (size_t node = 0; node < world.size(); node++) scheduler->tick_after(world.random.uniform(), node);
}

}  // namespace omx::sim
