// The order of forks, setsid and setpgid calls that makes a saved process tree again. A session or group whose leader
// is not in the job, and a process whose parent is not, need a helper process for the time of the restore.
#pragma once
#include "supervisor/saving/file/saved_job.h"

namespace omx {

struct TreeStep {
    enum class Kind : uint8_t { fork, fork_sibling, new_session, join_group };
    Kind kind{};
    pid_t actor = 0, id = 0;  // `id` is the new process's, or the group's.
};

struct TreePlan {
    pid_t stand_in = 0;  // For the parent of the job's root. It stays.
    bool stand_in_leads_session = false, stand_in_leads_group = false;
    pid_t seed = 0;  // Its child, and the first helper.
    std::vector<TreeStep> steps;
    pid_t highest_id = 0;
};

// The error names a process that cannot be put into its session.
Result<TreePlan> plan_tree(const SavedJob&);

}  // namespace omx
