// Steps a thread out of the page of checks before a signal handler runs. No unwinder knows that page, so the handler
// could neither throw nor end its thread.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// At the stop for a handled signal. Returns true if the thread is at such a stop still. Otherwise the signal is pending
// again or the thread ends, and the event loop will hear of it.
bool leave_checks_before_handler(DeputyThread&, const siginfo_t&);

}  // namespace omx
