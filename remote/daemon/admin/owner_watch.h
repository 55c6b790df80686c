// Finds out what a node's rules depend on: the time, the battery, and when the machine's own users were last active.
#pragma once
#include "policy/rules/node_rules.h"
#include "remote/daemon/cluster/load_meter.h"

namespace omx {

class OwnerWatch {
public:
    // It measures only what the policy asks for, and expects a call each second.
    NodeConditions look(const Policy&, const std::vector<HomePid>& sessions, double now);

private:
    double seconds_since_load(const std::vector<HomePid>& sessions, double now);

    std::optional<LoadMeter> meter_;
    double last_calm_ = 0, last_busy_ = -HUGE_VAL;
};

}  // namespace omx
