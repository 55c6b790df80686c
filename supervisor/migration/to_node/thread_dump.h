// Reads the stopped threads of a process at home as they would go on elsewhere, for a migration or a save.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// Takes them out of the code that stays on this machine, and gives half-done writes their frames. This must precede
// the dump of the memory. Returns their ids, that of the main thread first.
Result<std::vector<HomeTid>> prepare_threads_for_dump(DeputyProcess&, const Vdsos&, UnfinishedWrites&);

enum class DumpPurpose : uint8_t { migration, save };
// The rest of a sleep counts from `now`. The thread's registers do not change.
Result<ThreadState> dump_thread(DeputyThread&, std::chrono::steady_clock::time_point now, DumpPurpose);

}  // namespace omx
