// The files that processes have open, as /proc shows them.
#pragma once
#include <functional>
#include <map>
#include <string>

#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

// Descriptor numbers by the target of their link in /proc/TID/fd. No file server is asked.
std::multimap<std::string, int> descriptors_by_name(HomeTid);
// The same for a process that may be in an exec. If it holds its lock, none are found (loader/os/process_locks.h).
std::multimap<std::string, int> descriptors_unless_locked(HomeTid);
// Those of regular files, by the file.
std::multimap<FileId, int> descriptors_by_file(HomeTid);

// Asks about each process, including ours and those that start meanwhile, until `is_holder` is true. The result is
// `incomplete` if a process could not be read, because it waits for a file server.
enum class HolderSearch : uint8_t { found, none, incomplete };
HolderSearch search_holders(const std::function<bool(HomePid)>& is_holder);

// A move opens the files that a process maps. A fanotify listener would see that, and a permission event would wait for
// an answer from the very process that is stopped for the move.
Status holds_no_fanotify(HomePid);

// The signals that any of its signalfds reads, with signal n in bit n - 1.
uint64_t signalfd_signals(HomePid);

}  // namespace omx
