#include "supervisor/tools/job_commands.h"

namespace omx {

int jobs_main(const JobsOptions&) { return 125; }

}  // namespace omx
