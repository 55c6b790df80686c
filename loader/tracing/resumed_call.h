// A wait with a time-out that has been interrupted once without a handler (^Z and fg, a debugger, a laptop's sleep, we) goes on as
// restart_syscall(2). What it is only that kernel knows, and to be made elsewhere it needs its own number again.
#pragma once
#include "protocol/syscalls/guest_memory.h"
#include <optional>
#include <sys/user.h>

namespace omx {

// Of a thread behind the system call instruction of such a wait: nanosleep, clock_nanosleep, futex or poll, for no others are resumed so.
// nullopt: it could be several of them.
std::optional<uint64_t> resumed_call(const user_regs_struct&, GuestMemory&);

}  // namespace omx
