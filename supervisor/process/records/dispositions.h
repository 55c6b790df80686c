// What a signal would do to a process, according to its deputy's actions.
#pragma once
#include <csignal>

#include "supervisor/process/records/deputies.h"

namespace omx {

enum class Disposition { ignored, handled, stops, fatal };
Disposition disposition(DeputyProcess&, int signal);

// Whether a signal that dumps core has been let through at home. Its threads stop no more then.
bool is_dumping_core(DeputyProcess&);
// As may_begin, for an operation that has to stop a process at home.
Permission may_stop_for(DeputyProcess&, Operation);
inline bool stops_by_default(int s) { return s == SIGSTOP || s == SIGTSTP || s == SIGTTIN || s == SIGTTOU; }

}  // namespace omx
