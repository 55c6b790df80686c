// Starts this program again in another role. It is the supervisor's own even after an upgrade has replaced the file.
#pragma once
#include <span>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// `role` is the new process's only argument. A descriptor may be -1. It does not wait for the process.
Status spawn_self(std::string_view role, View order, std::span<const int> descriptors);

// These two are for the new process.
Bytes take_spawn_order();
UniqueFd take_spawn_descriptor(int index);

}  // namespace omx
