// The files that a process has open, by the names that /proc gives them.
#pragma once
#include <map>
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

// Descriptor numbers by the target of their link in /proc/TID/fd. No file server is asked.
std::multimap<std::string, int> descriptors_by_name(HomeTid);
// The same for a process that may be in an exec. If it holds its lock, none are found (loader/os/process_locks.h).
std::multimap<std::string, int> descriptors_unless_locked(HomeTid);

// A move opens the files that a process maps. A fanotify listener would see that, and a permission event would wait for
// an answer from the very process that is stopped for the move.
Status holds_no_fanotify(HomePid);

// The signals that any of its signalfds reads, with signal n in bit n - 1.
uint64_t signalfd_signals(HomePid);

}  // namespace omx
