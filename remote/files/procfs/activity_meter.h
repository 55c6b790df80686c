// Tells home which guests have run, so that it need not read the files in /proc of the others. It owns each guest's
// CPU time at the previous answer.
#pragma once
#include <unordered_map>

#include "remote/process/records/guest.h"

namespace omx {

class ActivityMeter {
public:
    ActivityMeter(Link& link, const Guests& guests) : link_(link), guests_(guests) {}

    void answer();

private:
    Link& link_;
    const Guests& guests_;
    std::unordered_map<HomePid, uint64_t> cpu_ns_;
};

}  // namespace omx
