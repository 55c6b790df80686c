// The rules that a supervisor passes on to the next one of its job.
#pragma once
#include "policy/rules/policy.h"
#include "supervisor/base/options/steering.h"

namespace omx {

struct JobRules {
    Policy policy;      // The last good one.
    Patterns nodes;     // Of --nodes. Empty: the balancer may use all.
    Steering steering;  // Of the command, and of a process whose parent is not known any more.
};

}  // namespace omx
