// Finds out whether mlockall(MCL_FUTURE) is in force. The kernel shows that only by what it does to a new mapping.
#pragma once
#include "loader/tracing/call_injector.h"

namespace omx {

// Returns MCL_FUTURE, perhaps with MCL_ONFAULT, or 0. What a limit keeps it from seeing is taken from `last_known`.
uint32_t ask_for_future_locks(CallInjector&, uint32_t last_known);

}  // namespace omx
