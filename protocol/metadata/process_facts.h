// What lets a node answer the queries with which most programs begin (docs/internals/file-cache.md#snapshots).
#pragma once
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include "protocol/metadata/messages.h"

namespace omx::cache {

// The attachment of the reply to a memory query. Such queries come in bursts, and the node answers the rest.
struct MemorySnapshot {
    rlimit stack{};
    MemoryFacts memory;
    OMX_FIELDS(stack, memory)
};

inline bool is_memory_query(uint32_t nr, const CallArgs& args) {
    return nr == SYS_sysinfo || (nr == SYS_prlimit64 && args[0] == 0 && !args[2]);
}

inline bool is_dev_null(const struct stat& facts) { return S_ISCHR(facts.st_mode) && facts.st_rdev == makedev(1, 3); }

}  // namespace omx::cache
