// Finds the pages of shared memory that do not exist, because reading one would allocate it. The page tables cannot
// tell, since another process may have written the page. So the process itself has to ask.
#pragma once
#include "loader/image/image.h"
#include "loader/os/address_ranges.h"
#include "loader/tracing/call_injector.h"

namespace omx {

// Whether it has enough shared memory for the question to pay.
bool may_have_holes(const Image&);
// All users of the memory must stand still. If in doubt, it reports no hole.
Ranges ask_for_holes(CallInjector&);

}  // namespace omx
