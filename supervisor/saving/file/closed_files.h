// Finds the files that a job may have changed and closed, and compares them at a restore
// (docs/internals/saving.md#closed-files). It alters none of them.
#pragma once
#include <functional>

#include "supervisor/saving/file/saved_job.h"
#include "supervisor/saving/file/transfer_meter.h"

namespace omx {

// The job is frozen.
Result<FileSearch> note_closed_files(const SavedJob&, TransferMeter&);

struct ClosedFileChanges {
    std::vector<std::string> added, differing;  // A line for each file.
    bool is_complete = true;
};
// `is_exempt` gets the path of each file that would be named.
ClosedFileChanges compare_closed_files(const SavedJob&, bool has_run_on,
                                       const std::function<bool(const std::string&)>& is_exempt, TransferMeter&);

}  // namespace omx
