// A system call that a dump or a restore needs. The lists of them are the same wherever a process is, but the executor
// differs: a plan, a deputy's mailbox, or a tracer.
#pragma once
#include <vector>

#include "protocol/syscalls/table.h"

namespace omx {

struct SystemCall {
    uint32_t nr = 0;
    CallArgs args{};
    const char* doing = "";  // For the message about its failure.
    bool may_fail = false;   // Any other failure aborts the migration.
};
using SystemCalls = std::vector<SystemCall>;

}  // namespace omx
