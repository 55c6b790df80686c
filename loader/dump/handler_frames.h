// A signal handler that has interrupted a vDSO function returns into it, which it cannot do on another machine. A
// tracer prevents such interruptions (loader/vdso/leave_vdsos.h). In a process that has run untraced they have to be
// found on the stacks.
#pragma once
#include <sys/ucontext.h>

#include "loader/image/image.h"
#include "loader/procfs/maps.h"
#include "loader/vdso/leave_vdsos.h"

namespace omx {

// The process is stopped, and its image has its regions, threads and signal actions.
bool has_handler_over(HomePid, const Image&, const Vdsos&);

// What the frames on a thread's stacks have saved. Some may be the remains of handlers that have returned.
using InterruptedRegisters = std::array<uint64_t, NGREG>;
std::vector<InterruptedRegisters> interrupted_by_handlers(HomeTid, const std::vector<MapsEntry>&, uint64_t stack);

}  // namespace omx
