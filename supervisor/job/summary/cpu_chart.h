// The timeline of a large job: the busy CPUs over time, of the whole job by program, and of each machine.
#pragma once
#include "supervisor/job/summary/timeline_frame.h"

namespace omx {

TimelinePart draw_cpu_chart(const JobSummary&, const TimelineFrame&);

}  // namespace omx
