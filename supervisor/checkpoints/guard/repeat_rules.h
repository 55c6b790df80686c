// Judges which of a protected guest's effects may be made twice: its output to the terminal, and under recover =
// "repeat" what it does to files (docs/reference/recovery.md).
#pragma once
#include "supervisor/checkpoints/effects/progress_outputs.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

class RepeatRules {
public:
    explicit RepeatRules(const JobSetup& setup) : setup_(setup) {}

    static bool prefers_checkpoint(Protection&, const UndoLog::Context&, const CallHead&, UndoLog::Paths);
    // True if the call may run, and has been noted in the undo log and the schedule.
    bool admit(Protection&, const UndoLog::Context&, const CallHead&, UndoLog::Paths) const;
    // Whether "repeat" is meant for such a call.
    static bool is_file_effect(Protection&, const UndoLog::Context&, const CallHead&);

private:
    bool admit_progress(Protection&, const UndoLog::Context&, const CallHead&) const;

    const JobSetup& setup_;
};

}  // namespace omx
