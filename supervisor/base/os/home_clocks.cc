#include "supervisor/base/os/home_clocks.h"
#include <time.h>

#include "protocol/base/clocks.h"

namespace omx {

namespace {

// Read between two looks at CLOCK_MONOTONIC; an interruption in between shows, and then it is read again.
int64_t ahead_of_monotonic(clockid_t id) {
    int64_t shortest = INT64_MAX, ahead = 0;
    for (int i = 0; i < 3; i++) {
        int64_t before = read_clock(CLOCK_MONOTONIC).count(), that = read_clock(id).count();
        int64_t after = read_clock(CLOCK_MONOTONIC).count();
        if (after - before >= shortest) continue;
        shortest = after - before;
        ahead = that - before - shortest / 2;
    }
    return ahead;
}

}  // namespace

JobClocks& job_clocks() {
    static JobClocks clocks;
    return clocks;
}

std::chrono::steady_clock::time_point when_job_reads(int64_t monotonic_ns) {
    return std::chrono::steady_clock::time_point(std::chrono::nanoseconds(monotonic_ns - job_clocks().monotonic_ns));
}

ClockFrame home_clocks(int64_t asked) {
    ClockFrame c{.asked = asked};
    c.realtime = ahead_of_monotonic(CLOCK_REALTIME);
    c.tai = ahead_of_monotonic(CLOCK_TAI);
    c.boottime = ahead_of_monotonic(CLOCK_BOOTTIME);
    c.raw = ahead_of_monotonic(CLOCK_MONOTONIC_RAW);
    c.monotonic = read_clock(CLOCK_MONOTONIC).count();           // last: it is what the way to the node is measured by
    auto ahead = job_clocks().monotonic_ns;
    c.monotonic += ahead, c.realtime -= ahead, c.tai -= ahead, c.boottime += job_clocks().boottime_ns - ahead;
    return c;
}

}  // namespace omx
