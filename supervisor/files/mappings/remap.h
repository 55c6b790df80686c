// A mapping keeps its open file after the descriptor is closed. Nobody can reach that open file, and while it exists no
// other gets a write lease. So a process that is to leave with such a mapping first maps the file again.
#pragma once
#include <optional>

#include "supervisor/process/records/deputies.h"

namespace omx {

// Replaces the mappings of the image's file number `index` by equal ones through a new open file, and returns that.
// `current` is any descriptor of the file with the mappings' access mode. The process is frozen and has been dumped.
// An invalid descriptor: nothing has changed. No value: the process has ended.
std::optional<UniqueFd> remap_through_new_file(DeputyInjector&, DeputyThread& lead, size_t index, int current);

}  // namespace omx
