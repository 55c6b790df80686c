// Tells whether the job in a save file has finished, and keeps its save if it has not
// (docs/internals/saving.md#whose-file-it-is).
#pragma once
#include "supervisor/saving/file/save_reader.h"

namespace omx {

// What has become of the job since this save, by the file and by the history.
JobFate fate_of(const SaveReader&, const std::string& path);

// Fails if the file has the save of an unfinished job, unless `restored` is a later one of that job. Errors do not name
// the file.
Status check_save_is_free(const std::string& path, const SavedJob* restored);
// Gives such a save, or that of a failed job, a second name before `replacement` takes its place. Returns a sentence
// about that, or none.
Result<std::string> keep_unfinished_save(const std::string& path, const SavedJob& replacement);

}  // namespace omx
