// When a job began, and which pids it has used. The init of a restored job keeps that for the next save.
#pragma once
#include "protocol/base/unique_fd.h"
#include "supervisor/base/counters/job_identity.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

// The job is frozen.
JobPast past_of(const SavedJob&, const JobIdentity&);
// For the init, which keeps it open. The last range of pids is the one that begins now.
UniqueFd file_with_past(const JobPast&);

}  // namespace omx
