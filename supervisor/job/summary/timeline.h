// Draws a job as SVG, with a row for each machine. A row has a bar for each stay of a process or, where those would be
// too small, the machine's busy CPUs over time.
#pragma once
#include "supervisor/job/summary/job_summary.h"

namespace omx {

std::string timeline_svg(const JobSummary&, std::string_view command, double now);

}  // namespace omx
