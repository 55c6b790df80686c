// How a job of release 0.3 asks for the right to place tasks by itself. The daemon grants none, so those begin at home.
#pragma once
#include "protocol/cluster/placement_rules.h"
#include "protocol/wire/frames.h"

namespace omx {

struct SlotUse {
    std::string address;
    float load = 0;          // Of the job there.
    bool is_barred = false;  // The job cannot use that node now.
    OMX_FIELDS(address, load, is_barred)
};

// Answered by a SlotGrant, which replaces the former one.
struct SlotRequest {
    float tasks = 0;  // That the job runs at once, home included.
    float load_at_home = 0;
    std::vector<SlotUse> nodes;  // Those that it has a link to.
    PlacementRules rules;
    OMX_FIELDS(tasks, load_at_home, nodes, rules)
};

struct SlotGrant {
    float home_cpus = 1, others_at_home = 0;
    bool own_user_only = false;  // As in Proposal.
    uint32_t nodes = 0;          // The length of a list.
    OMX_FIELDS(home_cpus, others_at_home, own_user_only, nodes)
};

}  // namespace omx
