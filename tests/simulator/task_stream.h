// A job that keeps so many tasks running, as xargs -P does, and places each from its slots as a supervisor does.
#pragma once
#include "policy/cluster/granted_slots.h"
#include "tests/simulator/scenario.h"

namespace omx::sim {

class TaskStream {
public:
    TaskStream(Scenario&, size_t home, size_t width, const Program&);
    TaskStream(const TaskStream&) = delete;
    TaskStream& operator=(const TaskStream&) = delete;

    // The tasks that have ended on each node.
    [[nodiscard]] const Scenario::Counts& finished() const { return finished_; }
    // Returns how many end in a second.
    double rate_over(double seconds);

private:
    void renew_slots();
    void start_task();
    [[nodiscard]] float load_on(size_t node) const;

    Scenario& scenario_;
    size_t home_, width_;
    Program program_;
    GrantedSlots slots_;
    std::map<std::string, size_t> nodes_;  // By address.
    Scenario::Counts finished_;
};

}  // namespace omx::sim
