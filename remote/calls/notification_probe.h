// Finds out whether this kernel's seccomp notifications are answered exactly once (docs/kernels.md).
#pragma once

namespace omx {

// False without SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, or if a signal can still make the kernel drop a quick answer.
// The first call may fork, and needs this machine's /proc.
bool notifications_are_reliable();

}  // namespace omx
