// How busy a job's links to one node are, and which of them gets the next process (docs/internals/balancer.md#links).
// It does no I/O.
#pragma once
#include <optional>
#include <span>

#include "supervisor/base/options/group_setup.h"

namespace omx {

// The share of its time in which the thread at one end of a link has lately used a CPU.
class BusyShare {
public:
    static constexpr double kShortestS = 0.25, kValidS = 2;

    // `cpu_s` is all that the thread has used so far. It may come from a node, so any value is harmless.
    void sample(double now, double cpu_s);
    // The time since the last sample is not to count.
    void skip() { last_cpu_s_.reset(); }
    [[nodiscard]] float at(double now) const { return now - measured_ < kValidS ? share_ : 0; }

private:
    std::optional<double> last_cpu_s_;
    double sampled_ = 0, measured_ = 0;
    float share_ = 0;
};

struct LinkLoad {
    // A single process cannot be divided among links, and a few CPUs cannot outrun one link.
    static constexpr uint32_t kLeastGuests = 2, kLeastCpus = 4;

    SupervisorId id = kLeader;
    uint32_t node_cpus = 0;
    uint32_t guests = 0;  // Not only the runnable ones, since those of a full link mostly wait for it.
    float busy = 0;       // The larger BusyShare of its two ends.
};

// The node's first link must come first.
std::optional<SupervisorId> choose_link(std::span<const LinkLoad>, Newcomer);
bool needs_further_link(std::span<const LinkLoad>);

}  // namespace omx
