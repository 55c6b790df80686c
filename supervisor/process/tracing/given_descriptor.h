// Gives one of our descriptors to a process that is stopped at home. It goes over a socket pair, because a process with
// a pid namespace of its own has no name for us in /proc.
#pragma once
#include <optional>

#include "supervisor/process/records/deputies.h"
#include "supervisor/process/tracing/borrowed_thread.h"

namespace omx {

// Returns its number in that process. It borrows the thread's scratch memory, so all other threads must be stopped.
std::optional<int> give_descriptor(BorrowedThread&, const DeputyThread&, const Image&, int file);

}  // namespace omx
