// Starting a supervisor: a process in a session of its own, nobody's parent, that traces a job's processes and keeps
// its link.
#pragma once
#include <functional>

#include "supervisor/job/loop/job.h"
#include "supervisor/base/options/run_options.h"

namespace omx {

// Run by the new supervisor, when the node has said that it takes the job: seizes the processes that it begins with.
using TakeHold = std::function<Result<std::vector<HeldProcess>>(Features of_node)>;

// Where a supervisor lives: in a copy of our memory; or in ours, which saves milliseconds. Then, once it is there, we may
// do nothing but Command::become, which leaves the memory to it.
enum class SupervisorMemory { copy, ours };

// Waits until they are held. What the supervisor has to say from then on goes to `messages`, or, without them, to a copy of
// our standard error.
Result<HomePid> start_supervisor(const RunOptions&, const TakeHold&, SupervisorMemory, UniqueFd messages = {});

// A supervisor that its job's leader has started. It begins with no process.
int member_main();

}  // namespace omx
