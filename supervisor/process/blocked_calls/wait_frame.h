// Shortens a relative time-out for a thread that goes on at home, traced or not. The program's timespec may be
// read-only or shared, and so may a socket, so neither is changed. The thread finishes its wait in our vDSO instead
// (loader/vdso/wait.S), with a frame on its stack that holds the time left, the program's registers and the start of
// the wait.
#pragma once
#include <sys/user.h>

#include <chrono>
#include <optional>

#include "protocol/syscalls/guest_memory.h"
#include "supervisor/process/blocked_calls/time_outs.h"

namespace omx {

// The thread stands in front of the wait, or behind it with a restart code. Returns false, and changes nothing, if our
// vDSO is not at `vdso` or the frame cannot be written.
bool enter_wait_frame(user_regs_struct&, GuestMemory&, uint64_t vdso, const RelativeTimeOut&,
                      std::chrono::steady_clock::time_point began);

// The reverse, which changes only registers. Returns when the wait began, or nothing if the thread does not wait in a
// frame.
std::optional<std::chrono::steady_clock::time_point> leave_wait_frame(user_regs_struct&, GuestMemory&);

}  // namespace omx
