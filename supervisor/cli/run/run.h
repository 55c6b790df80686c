// `omxsup run`: starts COMMAND as a job. The supervisor is forked off; the command is exec'ed in this very process.
#pragma once
#include "supervisor/job/loop/supervise.h"

namespace omx {

struct SavedJob;

// Becomes COMMAND: returns only if that failed, with one of the statuses above and one line on stderr.
int run_command(const RunOptions&);

// For a job whose processes exist already. It applies the policy, and finds the job's balancer or opens its tunnels.
// It returns the claim to the file of --save-to.
Result<UniqueFd> prepare_to_resume(RunOptions&, const SavedJob&);
// Returns the leader.
Result<HomePid> start_supervisors(RunOptions, const TakeHold&);

}  // namespace omx
