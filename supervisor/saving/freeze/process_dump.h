// Asks a stopped process at home for all that only its tracer or the process itself can know.
#pragma once
#include <map>

#include "supervisor/process/records/deputies.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {

// The wait status of each stopped thread. A dump leaves the thread as it was, in another stop.
using ThreadStops = std::map<HomeTid, int>;

// The process must be dumpable. It may be gone afterwards.
Result<ProcessDump> dump_process(DeputyProcess&, DeputyInjector&, ThreadStops&, const FreezeTerms&);

// Makes a prctl in one of its threads, even if its memory is closed to the supervisor.
std::optional<int64_t> inject_prctl(DeputyProcess&, DeputyInjector&, ThreadStops&, int option, uint64_t value);

}  // namespace omx
