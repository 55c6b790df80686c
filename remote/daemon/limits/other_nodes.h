// Measures the other node daemons of this machine, such as that of another user's personal cluster. Their guests are
// load, but not the machine's own users. It owns the list of those daemons, and the CPU time that each had used.
#pragma once
#include <map>
#include <optional>
#include <set>

#include "loader/os/scheduling.h"

namespace omx {

// With the children that it has waited for, so that a guest which lives between two samples counts too.
uint64_t ticks_with_children(HomePid);

class OtherNodes {
public:
    struct Sample {
        float guests = 0, helpers = 0;  // Runnable threads. Helpers are daemons, sessions and workers.
        float cpu = 0;                  // The CPUs that all of them have kept busy.
        unsigned busy_nodes = 0;
        std::set<HomePid> processes;
    };
    // On the CPUs that the caller may use.
    Sample measure(double now);
    // For a sample that is left out, so that the next one is no average over a long time.
    void skip();

private:
    struct Usage {
        std::optional<double> measured;
        uint64_t ticks = 0;
        float cpu = 0;

        float update(uint64_t ticks_now, float first_guess, double now);
    };
    void search(double now);

    std::map<HomePid, Usage> daemons_;
    double next_search_ = 0;
};

}  // namespace omx
