// The memory that a home's own processes can use. Each lives in a domain: the nearest cgroup with a limit, or the
// machine.
#pragma once
#include <functional>

#include "policy/cluster/process_history.h"
#include "policy/memory/memory_gauge.h"

namespace omx {

class HomeMemory {
public:
    using Measure = std::function<MemoryStatus(int32_t pid)>;
    explicit HomeMemory(Measure measure) : measure_(std::move(measure)) {}

    // Samples each domain once, and sets the processes' `domain`.
    void update(ProcessHistory&, double now);
    // Guests that come and go take the same memory, and are no trend.
    void follow_guests(const MemoryGauge& of_node, NodeId self, double now);
    void begin_move(uint64_t move, uint64_t domain, float bytes, float growth);
    void end_move(uint64_t move, bool moved, double now);

    // As if the processes that wait to come home were there, and all had the memory that they have announced.
    [[nodiscard]] std::map<uint64_t, MemoryOutlook> outlooks() const;
    [[nodiscard]] bool may_become_short() const;

private:
    struct Domain {
        MemoryGauge gauge;
        double sampled = -1;
        float awaited_bytes = 0;
    };

    Measure measure_;
    std::map<uint64_t, Domain> domains_;
};

}  // namespace omx
