// Compares a saved job's files with those of this machine, and puts back what may be put back.
#pragma once
#include "supervisor/saving/file/save_reader.h"

namespace omx {

class ChangedFiles {
public:
    // It changes nothing. The error has a line for each file that is in the way.
    static Result<ChangedFiles> check(const SavedJob&, bool may_truncate, TransferMeter&);

    // Makes the temporary files again that a reboot has deleted.
    Status recreate(SaveReader&, TransferMeter&) const;
    // Moves the end of each output that has grown into a file beside it, and says so.
    Status truncate() const;

private:
    std::vector<const SavedDataFile*> deleted_, grown_;
};

}  // namespace omx
