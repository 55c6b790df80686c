// A wide job that keeps so many tasks going, as xargs -P does. Each passes the queue, with a forecast that is right.
#pragma once
#include "tests/simulator/scenario.h"

namespace omx::sim {

class TaskStream {
public:
    TaskStream(Scenario&, size_t home, size_t width, const Program&, uint32_t user = 0);
    TaskStream(const TaskStream&) = delete;
    TaskStream& operator=(const TaskStream&) = delete;

    // The tasks that have ended on each node.
    [[nodiscard]] const Scenario::Counts& finished() const { return finished_; }
    // Returns how many end in a second.
    double rate_over(double seconds);

private:
    TaskRequest new_request();
    void send(TaskNews);
    void tell_memory();
    void begin(int32_t pid, size_t node);

    Scenario& scenario_;
    size_t home_;
    Program program_;
    uint32_t user_;
    ClientId client_;
    std::map<int32_t, size_t> numbers_;  // Of its tasks, by their pid.
    Scenario::Counts finished_;
};

}  // namespace omx::sim
