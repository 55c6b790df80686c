// Looks for what would make a save fail, while the job runs on undisturbed (docs/internals/saving.md#checks).
#pragma once
#include <map>

#include "supervisor/saving/dump/process_census.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {

// A sentence for each process that has an obstacle, by its pid. The memory of guests is not here to be seen.
std::map<HomePid, std::string> find_save_obstacles(const std::vector<TreeMember>&, const std::set<HomePid>& guests,
                                                   const StandardStreams& at_its_start, bool includes_secrets);

}  // namespace omx
