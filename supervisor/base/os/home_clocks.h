// What home's clocks show, for guests elsewhere.
#pragma once
#include <chrono>

#include "protocol/wire/frames.h"

namespace omx {

// The time namespace of a restored job, and how far its clocks are ahead of its supervisors'. All zeroes otherwise.
struct JobClocks {
    uint64_t time_namespace = 0;
    int64_t monotonic_ns = 0, boottime_ns = 0;
};
// Those of this supervisor's job. They are set before it begins.
JobClocks& job_clocks();
// The moment at which the job's CLOCK_MONOTONIC shows that.
std::chrono::steady_clock::time_point when_job_reads(int64_t monotonic_ns);

// All at one moment. `asked` comes from who asked; 0: nobody did.
ClockFrame home_clocks(int64_t asked);

}  // namespace omx
