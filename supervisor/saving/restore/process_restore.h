// Gives a process that has its memory all the rest: threads, descriptors, timers, signals, limits and registers.
#pragma once
#include <linux/capability.h>

#include "supervisor/process/tracing/parking.h"
#include "supervisor/saving/restore/blank_process.h"
#include "supervisor/saving/restore/reopened_files.h"

namespace omx {

using CapabilitySets = std::array<__user_cap_data_struct, 2>;

// The threads that wait untraced for their supervisor.
struct ParkedJob {
    std::vector<ParkedThread> threads;
    std::vector<LeftAsleep> asleep;
};

Status restore_threads(BlankProcess&);
// All processes and threads of the job exist.
Status restore_descriptors(BlankProcess&, ReopenedFiles&);
// The process gets these capabilities in place of those that the restore has needed. It is detached afterwards.
Status finish_process(BlankProcess&, const SavedMachine&, const CapabilitySets&, ParkedJob&);

}  // namespace omx
