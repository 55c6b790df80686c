// Sets of addresses, as ranges that ascend and lie apart.
#pragma once
#include "protocol/base/types.h"
#include <vector>

namespace omx {

using Ranges = std::vector<AddressRange>;

uint64_t bytes_of(const Ranges&);
// `b` may be in any order, and overlap.
Ranges united(const Ranges& a, Ranges b);
// The part of `a` that is `within` and not in `b`.
Ranges without(const Ranges& a, const Ranges& b, AddressRange within = {0, UINT64_MAX});
bool overlaps(const Ranges&, AddressRange);
// Joined with the last one, if it goes on from there.
void append(Ranges&, AddressRange);

}  // namespace omx
