// The system calls that give a restored mapping its advice and its locks, on a node and at home.
#pragma once
#include <cstdint>
#include <vector>

#include "loader/image/image.h"

namespace omx {

constexpr uint64_t kGuardInstall = 102;  // MADV_GUARD_INSTALL, Linux 6.13

// It takes the region's address and length, and then `argument`.
struct RegionCall {
    const char* doing;
    uint32_t nr;
    uint64_t argument;
    bool may_fail;  // Only if its failure changes nothing but speed. Any other failure aborts the migration.
};

std::vector<RegionCall> calls_for_traits(const Region&);

}  // namespace omx
