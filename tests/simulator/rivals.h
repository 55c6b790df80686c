// The schedulers that ours is compared with, for equal nodes of one CPU. Each acts for as long as its world runs.
#pragma once
#include "tests/simulator/world.h"

namespace omx::sim {

// Knows every load and every job's remaining work, and moves a job as soon as two loads differ by two.
void schedule_all_knowing(World&);
// Sends each new job to the next node, by one counter for the whole cluster.
void schedule_round_robin(World&);
// Sends each new job to the less loaded of two random nodes, unless home is as good. It knows their exact loads.
void schedule_two_choices(World&);
// The policy of MOSIX as Kerrighed published it, with gossip of the 32 freshest loads.
void schedule_mosix(World&);

}  // namespace omx::sim
