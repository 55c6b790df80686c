// Passes descriptors to the leading thread of a process that comes home, over a socket pair of its deputy's own. That
// needs no path, and no right but that of a tracer.
#pragma once
#include <span>

#include "supervisor/process/records/deputies.h"

namespace omx {

constexpr size_t kInboxDescriptors = 32;

// Adds the errands that make the socket pair. The deputy's end is Homecoming::own_descriptor then.
void plan_inbox(DeputyProcess&);
// Returns the errand that receives them.
Result<std::vector<SlotOp>> send_to_inbox(DeputyProcess&, std::span<const int> files);
// Their numbers in the deputy, after that errand.
Result<std::vector<int>> read_inbox(DeputyProcess&, size_t count);

// Notes which descriptors the leading thread's last errand has opened and closed, for an abort before the next one.
void follow_temporary_descriptors(DeputyProcess&);

}  // namespace omx
