// A process has one tracer at a time, so it has none while it passes between supervisors. One of the two holds a lock
// meanwhile: commands wait for it, and no third supervisor seizes the process.
//
// The lock is the listening socket omxsup-handover/PID, which accepts nothing. Closing it wakes all that are connected.
// It counts only if its user may speak for the process (control_socket.h).
#pragma once
#include <chrono>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/options/reasons.h"

namespace omx {

constexpr std::chrono::seconds kHandoverPatience{10};

// An error if another supervisor holds the lock. Other failures give no descriptor, so that they prevent no move.
Result<UniqueFd> lock_handover(HomePid);

// Whether another process held the lock. Returns when it is free, or at the deadline.
bool await_handover(HomePid, std::chrono::steady_clock::time_point deadline);

// Only a hint, like any name of a socket.
std::vector<HomePid> processes_in_handover();

}  // namespace omx
