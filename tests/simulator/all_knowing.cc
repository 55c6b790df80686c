#include <memory>
#include <set>
#include <unordered_map>

#include "tests/simulator/rivals.h"

namespace omx::sim {
namespace {

class AllKnowing {
public:
    explicit AllKnowing(World& world) : world_(world), loads_(world.size()) {
        for (size_t node = 0; node < world.size(); node++) by_load_.emplace(0, node);
    }

    void on_start(const Job& job) {
        add(places_[job.id] = job.node, 1);
        balance();
    }

    void on_end(const Job& job) {
        add(places_.extract(job.id).mapped(), -1);
        balance();
    }

private:
    void add(size_t node, int change) {
        by_load_.erase({loads_[node], node});
        by_load_.emplace(loads_[node] += change, node);
    }

    Job* longest_job_on(size_t node) {
        world_.update(node);
        Job* longest = nullptr;
        auto left_s = [](const Job* job) { return job->program.work_s - job->done_s; };
        for (auto* job : world_.jobs_on(node))
            if (!job->moving && (!longest || left_s(job) > left_s(longest))) longest = job;
        return longest;
    }

    void balance() {
        for (;;) {
            auto [least, target] = *by_load_.begin();
            auto [most, source] = *by_load_.rbegin();
            auto* job = most - least >= 2 ? longest_job_on(source) : nullptr;
            if (!job) return;
            add(source, -1);
            add(places_[job->id] = target, 1);
            world_.move(*job, target, [this](bool) { balance(); });
        }
    }

    World& world_;
    // All three are as if every move were over.
    std::vector<int> loads_;
    std::set<std::pair<int, size_t>> by_load_;
    std::unordered_map<size_t, size_t> places_;
};

}  // namespace

void schedule_all_knowing(World& world) {
    auto scheduler = std::make_shared<AllKnowing>(world);
    world.on_start.emplace_back([scheduler](Job& job) { scheduler->on_start(job); });
    world.on_end.emplace_back([scheduler](Job& job) { scheduler->on_end(job); });
}

}  // namespace omx::sim
