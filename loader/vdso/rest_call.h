// The call by which our vDSO makes the rest of a half-done transfer (wait.S). The kernel takes it for a new call, and
// would restart it after a handler with SA_RESTART. The program's own call has moved bytes, so any handler ends it.
#pragma once
#include <sys/user.h>

#include <cstdint>

#include "protocol/syscalls/guest_memory.h"

namespace omx {

// Where its system call instruction lies within our vDSO.
uint64_t rest_call_offset();

// For a thread that is about to run a handler, with our vDSO at `vdso`. If the thread is in that call, it will return
// to the program with the count so far. True if the registers have changed.
bool end_rest_call(user_regs_struct&, uint64_t vdso, GuestMemory&);

}  // namespace omx
