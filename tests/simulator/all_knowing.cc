#include <memory>
#include <set>
#include <unordered_map>

#include "tests/simulator/rivals.h"

namespace omx::sim {
namespace {

class AllKnowing {
public:
    explicit AllKnowing(World& world) : world_(world), loads_(world.size()) {
        for (size_t node = 0; node < world.size(); node++) add(node, 0);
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
    // How long a second's work takes there, with so many more jobs.
    [[nodiscard]] std::pair<double, size_t> time_on(size_t node, int more) const {
        const auto& machine = world_.machine(node);
        double jobs = loads_[node] + more;
        return {jobs > 0 ? std::max(1.0, jobs / machine.cpus) / machine.speed : 0, node};
    }

    void add(size_t node, int change) {
        by_time_.erase(time_on(node, 0));
        with_one_more_.erase(time_on(node, 1));
        loads_[node] += change;
        by_time_.insert(time_on(node, 0));
        with_one_more_.insert(time_on(node, 1));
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
            auto [least, target] = *with_one_more_.begin();
            auto [most, source] = *by_time_.rbegin();
            auto* job = least < most ? longest_job_on(source) : nullptr;
            if (!job) return;
            add(source, -1);
            add(places_[job->id] = target, 1);
            world_.move(*job, target, [this](bool) { balance(); });
        }
    }

    World& world_;
    // All four are as if every move were over.
    std::vector<int> loads_;
    std::set<std::pair<double, size_t>> by_time_, with_one_more_;
    std::unordered_map<size_t, size_t> places_;
};

}  // namespace

void schedule_all_knowing(World& world) {
    auto scheduler = std::make_shared<AllKnowing>(world);
    world.on_start.emplace_back([scheduler](Job& job) { scheduler->on_start(job); });
    world.on_end.emplace_back([scheduler](Job& job) { scheduler->on_end(job); });
}

}  // namespace omx::sim
