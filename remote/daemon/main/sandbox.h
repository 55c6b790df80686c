// The place where a job's guests live on this node: user, pid, mount, network, ipc, uts and cgroup namespaces of its
// own, an empty read-only root, no capabilities but one, no descriptors but what the worker needs. Needs no privilege.
// The worker has no seccomp filter. Guests are forked from it and would inherit one, which would block calls before they
// could be forwarded. A filter that yields to the guests' notifications could be bypassed by a child with its own listener.
#pragma once
#include "protocol/base/child_process.h"

namespace omx {

// Called by the session process. Afterwards its next child is pid 1 of the new pid namespace.
Status unshare_namespaces();

// Called by that child before it reads anything from outside: builds the root (with /proc and the stub's program as
// /stub), moves into it and gives up every privilege but CAP_CHECKPOINT_RESTORE in its own namespace.
Status enter_empty_root();
Status drop_privileges();

// Called in between: the caller's children will live in a time namespace of their own. The file (timens_offsets in
// /proc/self) sets its clocks, until the first child is in it, whatever privileges have been dropped by then.
Result<UniqueFd> unshare_time();
// Tests only: this process's children see CLOCK_MONOTONIC and CLOCK_BOOTTIME so much later.
Status shift_time(int64_t seconds);

// The greatest pid that a process of our pid namespace can get; raises it to `wanted` where we may.
Result<uint32_t> pid_max_at_least(uint32_t wanted);

}  // namespace omx
