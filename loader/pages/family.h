// Finds the memory that a process shares copy-on-write with its relatives (docs/internals/families.md). All of this is
// a hint: what two machines have in common is always established by digests.
#pragma once
#include <span>

#include "loader/os/address_ranges.h"
#include "protocol/wire/frames.h"

namespace omx {

// Equal for all processes that descend from one exec by forks, and for their deputies. 0 if it cannot be read.
uint64_t lineage_of(HomePid);
// The anonymous pages in these ranges that another process has too.
Ranges shared_pages(HomePid, const Ranges&);
// The mappings with pages that the kernel may still discard after MADV_FREE. If that cannot be read, it is all
// addresses.
Ranges lazily_freed(HomePid);
// Empty if the process shares too little for that to pay.
Family family_of(HomePid, std::span<const Room>);

// The figures come from a few pages, so the cost does not depend on the size of the process.
struct SharingSample {
    unsigned present = 0, shared = 0;
};
SharingSample sample_sharing(HomePid, const Ranges&);
// An estimate of how many of its anonymous bytes another process has too.
uint64_t estimate_shared_bytes(HomePid);

}  // namespace omx
