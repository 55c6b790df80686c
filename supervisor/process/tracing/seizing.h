// Taking hold of a process in the middle of its life.
#pragma once
#include <vector>

#include "loader/os/cpu_usage.h"
#include "supervisor/base/options/job_setup.h"

namespace omx {

// Seizes all threads of `held.pid`, without stopping them, and lists them there. The error says what is in the way; those that are
// listed are ours all the same.
Status hold_running(HeldProcess& held);

// Yama's setting; 0 without it. Any other lets ordinary users trace only their descendants, and who has named them.
int ptrace_scope();

}  // namespace omx
