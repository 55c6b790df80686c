// Memory ushering: which processes should move because memory is short, or because their node evicts them. Pure
// functions of a snapshot; docs/admin/memory.md gives the reasons for the rules.
#pragma once
#include "policy/cluster/planner.h"

namespace omx {

// It leaves the sites and the homes' outlooks as they follow from its moves.
std::vector<PlannedMove> plan_ushering(std::span<const Workload>, std::span<Site>, size_t max_moves);

// Whether the place where it is would run out of memory before it could have left.
bool faces_shortage(const Workload&, std::span<const Site>);
// Where it would go for that reason. None if no place has room.
std::optional<size_t> place_with_room(const Workload&, std::span<const Site>);

}  // namespace omx
