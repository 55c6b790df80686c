// What a signal would do to a process, according to its deputy's actions.
#pragma once
#include <csignal>

#include "supervisor/process/deputies.h"

namespace omx {

enum class Disposition { ignored, handled, stops, fatal };
Disposition disposition(DeputyProcess&, int signal);

inline bool stops_by_default(int s) { return s == SIGSTOP || s == SIGTSTP || s == SIGTTIN || s == SIGTTOU; }

}  // namespace omx
