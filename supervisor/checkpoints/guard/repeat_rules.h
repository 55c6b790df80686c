// Judges which of a protected guest's effects may be made twice: its progress output, and under recover = "repeat"
// what it does to files (docs/reference/recovery.md). It owns a buffer.
#pragma once
#include "supervisor/checkpoints/effects/progress_outputs.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

class RepeatRules {
public:
    explicit RepeatRules(const JobSetup& setup) : setup_(setup) {}

    // For a write to this descriptor.
    Repeat of_write(Protection&, const UndoLog::Context&, int number) const;
    bool prefers_checkpoint(Protection&, HomePid, const CallHead&, View body);
    // True if the call may run, and has been noted in the undo log and the schedule.
    bool admit(Protection&, const UndoLog::Context&, const CallHead&, View body);
    // Whether "repeat" is meant for such a call.
    static bool is_file_effect(Protection&, const UndoLog::Context&, const CallHead&);

private:
    [[nodiscard]] ProgressOutputs outputs() const;
    bool admit_progress(Protection&, const UndoLog::Context&, const CallHead&) const;
    std::vector<std::string> paths_of(HomePid, const CallHead&, View body);

    const JobSetup& setup_;
};

}  // namespace omx
