// Lets a static program pin itself to the cluster's CPUs. It can load no library, so its calls of sched_setaffinity are
// led through pinning.S. This class owns what is known of local programs' files.
#pragma once
#include <map>

#include "supervisor/programs/wide/pinning_calls.h"

namespace omx {

class ExecAdditions;

class StaticPinning {
public:
    // The process is stopped behind its exec. If a step fails, its calls stay as they are.
    void allow(HomePid, unsigned cpus, ExecAdditions&);

private:
    FileOffsets calls_of(HomePid);

    std::map<std::tuple<uint64_t, uint64_t, int64_t, int64_t>, FileOffsets> known_;
};

}  // namespace omx
