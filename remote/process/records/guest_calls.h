// Makes a stopped guest thread make calls that its filter lets through, while the worker waits. The thread's registers
// and mask are lost, so they must have been saved, or the thread must never run its program again.
#pragma once
#include "loader/tracing/call_injector.h"
#include "remote/process/records/guest.h"

namespace omx {

// It makes each call by a single step, so that the thread ends at a stop where calls restart.
CallRunner& guest_runner();
// For a thread of this process, or of a fork of it.
CallInjector injector_for(HomeTid, const GuestProcess&);
// The thread must not be in a call. Returns the new task, whose first stop is yet to be taken, or 0.
HomeTid inject_clone(const GuestThread&, const CallArgs&);

}  // namespace omx
