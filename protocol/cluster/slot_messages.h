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

struct NodeSlots {
    std::string name, address;
    uint32_t slots = 0;
    float cpus = 1, speed = 1;
    float others = 0;   // Its load without this job's.
    float outside = 0;  // The part of that which is its own users'.
    float round_trip_s = 0, bytes_per_s = 0;
    float free_bytes = 0, reserve_bytes = 0, job_bytes = 0;
    CpuFeatures cpu{};
    OMX_FIELDS(name, address, slots, cpus, speed, others, outside, round_trip_s, bytes_per_s, free_bytes, reserve_bytes,
               job_bytes, cpu)
};

struct SlotGrant {
    float home_cpus = 1, others_at_home = 0;
    bool own_user_only = false;  // As in Proposal.
    std::vector<NodeSlots> nodes;
    OMX_FIELDS(home_cpus, others_at_home, own_user_only, nodes)
};

}  // namespace omx
