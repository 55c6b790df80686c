// Draws a job as SVG: a row for each machine, a bar for each stay of a process, and a line for each migration.
#pragma once
#include "supervisor/summary/job_summary.h"

namespace omx {

std::string timeline_svg(const JobSummary&, std::string_view command, double now);

}  // namespace omx
