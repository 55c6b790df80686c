// The stub's process: from the worker's fork to its exec of /stub under the guests' filter.
#pragma once
#include "protocol/base/types.h"
#include "remote/process/start/pid_namespace.h"
#include "remote/process/traps/filter.h"
#include "remote/process/traps/listener.h"
#include <array>
#include <linux/filter.h>
#include <memory>
#include <sys/user.h>

namespace omx {

// What a stub lives on until it has exec'ed: it begins in the worker's memory.
struct StubBirth {
    bool has_own_session = false;      // and so its own autogroup: see GuestPriority
    int go;
    unsigned flags;
    sock_fprog filter;
    alignas(16) std::array<std::byte, 8192> stack;
};

// Makes the process that will be that guest, traced, about to install the filter. It stops at its execve (TRACE).
// `ns_last_pid` is the open /proc/sys/kernel/ns_last_pid. Nothing else may be making processes in this pid namespace.
// With the inner id 1 it gets a new pid namespace.
// The result and the filter must stay until it has exec'ed or is gone. `in_our_memory`: see docs/admin/kernels.md.
Result<std::unique_ptr<StubBirth>> fork_stub(const NewIds&, int ns_last_pid, const FilterProgram&,
                                             bool uses_stops, bool in_our_memory, bool has_own_session);

// For a child of the worker with one thread. Its pid is free afterwards.
void kill_and_reap(pid_t);

// At that stop: the listener, taken out of the stub by the number that it left in r10.
Result<std::shared_ptr<Listener>> take_listener(HomePid pid, const user_regs_struct&, bool sync_wake_up, bool uses_stops);

}  // namespace omx
