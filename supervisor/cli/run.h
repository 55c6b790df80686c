// `omxsup run`: starts COMMAND as a job. The supervisor is forked off; the command is exec'ed in this very process.
#pragma once
#include "supervisor/base/run_options.h"

namespace omx {

// Becomes COMMAND: returns only if that failed, with one of the statuses above and one line on stderr.
int run_main(const RunOptions&);

}  // namespace omx
