// The timeline of a small job: a bar for each stay of a process, and an arrow for each migration.
#pragma once
#include <optional>

#include "supervisor/job/summary/timeline_frame.h"

namespace omx {

// Nothing if the bars would be too many or too small to be read.
std::optional<TimelinePart> draw_stay_bars(const JobSummary&, const TimelineFrame&);

}  // namespace omx
