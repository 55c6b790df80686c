// Whether a kernel's seccomp notifications are answered exactly once (docs/admin/kernels.md).
#pragma once
#include <string>

namespace omx {

// By the release and the version that uname(2) gives. The race cannot be provoked at will, so a kernel that is not
// known to have the fix counts as one without it.
bool has_reliable_notifications(const std::string& release, const std::string& version);
// For this kernel.
bool notifications_are_reliable();

}  // namespace omx
