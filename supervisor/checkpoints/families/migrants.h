// Tells the migrants whose family has to stay on one link to a node (docs/internals/balancer.md#links).
#pragma once
#include "loader/pages/family.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// A deputy does not show what its guest has inherited on a node.
inline Newcomer kind_of_migrant(const DeputyProcess& p) {
    constexpr uint64_t kMostCopiedBytes = 32 << 20;
    bool may_share_much = p.state.is_remote() || estimate_shared_bytes(p.pid) > kMostCopiedBytes;
    return may_share_much ? Newcomer::relative : Newcomer::migrant;
}

}  // namespace omx
