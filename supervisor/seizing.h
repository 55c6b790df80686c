// Taking hold of a process in the middle of its life.
#pragma once
#include <vector>

#include "supervisor/job_setup.h"

namespace omx {

// Seizes all its threads, without stopping them. The error says what is in the way; some may be ours then.
Result<HeldProcess> hold_running(HomePid);

// Yama's setting; 0 without it. Any other lets ordinary users trace only their descendants, and who has named them.
int ptrace_scope();

// Of all its threads. Some may be missing while others end (proc(5)).
std::vector<HomePid> children_of(HomePid);

}  // namespace omx
