// Which calls mean the same if their rest is made as another call. A ptrace stop ends a call that is half done, so a
// thread that is blocked in one that cannot be divided is not stopped for a migration.
#pragma once
#include <sys/socket.h>

#include <optional>

#include "protocol/base/result.h"
#include "protocol/syscalls/guest_memory.h"
#include "protocol/syscalls/table.h"

namespace omx {

// The header of a sendmsg or recvmsg with these arguments. Empty if it cannot be read, or if its flags or ancillary
// data would mean something else in several calls. The rest is made without ancillary data.
std::optional<msghdr> divisible_message(uint64_t nr, const CallArgs&, GuestMemory&);

// For a process at home. The error names a thread that is blocked in a call that cannot be divided.
Status may_interrupt_calls(HomePid);

}  // namespace omx
