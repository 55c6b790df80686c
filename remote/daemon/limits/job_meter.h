// Measures a job's memory from /proc, where the node has no cgroup for that.
#pragma once
#include "protocol/base/types.h"

namespace omx {

class JobMeter {
public:
    // `is_critical`: the result may suspend the job, so it has to be exact.
    uint64_t measure(HomePid session, bool is_critical, double now);

private:
    // Pages that several of its processes have count in each one's resident size. Finding them takes long.
    uint64_t counted_twice_ = 0;
    double exact_until_ = 0;
};

}  // namespace omx
