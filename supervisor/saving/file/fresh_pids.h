// Chooses where a restored job's new pids begin. Programs put their pids into the names of files.
#pragma once
#include "supervisor/saving/file/saved_notes.h"

namespace omx {

// It lies in the longest range below `pid_max` that is not used, at a place that `chance` decides. Two jobs that are
// restored together would get the same pids otherwise.
pid_t first_fresh_pid(const std::vector<PidRange>& used, pid_t pid_max, uint32_t chance);

}  // namespace omx
