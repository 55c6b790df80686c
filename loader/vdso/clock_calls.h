// The system calls by which our vDSO reads the clocks that it cannot compute, such as those of CPU time. A program
// that has begun with a kernel's vDSO has no unwind information for ours, so a handler must not find a thread there.
// Other instructions are stepped over (leave_vdsos.h), but a system call may wait for home.
#pragma once
#include <sys/user.h>

#include <cstdint>

#include "protocol/syscalls/guest_memory.h"

namespace omx {

// For a thread that is about to run a handler, with our vDSO at `vdso`. Behind such a call, the thread returns to its
// caller. In front of one, it goes back to the function that it has called. True if the registers have changed.
bool leave_clock_call(user_regs_struct&, uint64_t vdso, GuestMemory&);

}  // namespace omx
