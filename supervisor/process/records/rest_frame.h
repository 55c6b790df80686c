// The rest of a long write (long_writes.h) of a thread at home, made in our vDSO (loader/vdso/wait.S). A frame on the
// thread's stack holds the count so far and the program's registers, and the program's iovecs stay as they are. So the
// call ends with the right count even if the thread has no tracer by then.
#pragma once
#include <sys/user.h>

#include <optional>

#include "supervisor/process/blocked_calls/long_writes.h"

namespace omx {

struct DeputyThread;

// Whether the call with these registers may be interrupted at any point: it has then done nothing, or is over, or goes
// on in a frame.
bool can_finish_in_frame(const DeputyThread&, const user_regs_struct&);

// Writes the frame and returns the registers in front of the rest. Returns nothing if the frame cannot be written,
// or if the process has never been away and so lacks our vDSO.
std::optional<user_regs_struct> enter_rest_frame(const DeputyThread&, const LongWrite&, ProcessMemory&);

// The same for a process that has our vDSO at `vdso`, or will have it there on its node.
std::optional<user_regs_struct> write_rest_frame(HomePid, const LongWrite&, uint64_t vdso, ProcessMemory&);

// If a thread at home would make a rest on a network socket with these registers, it polls first (guarded_rest.h).
void guard_rest(const DeputyThread&, user_regs_struct&);

// For a thread that is about to be detached. If it stands at the call for a rest, it first waits in ppoll, which any
// handler ends. Without a tracer, SA_RESTART would restart that call (loader/vdso/rest_call.h).
void poll_before_rest(const DeputyThread&);

}  // namespace omx
