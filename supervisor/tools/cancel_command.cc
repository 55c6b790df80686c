#include "supervisor/tools/job_commands.h"

namespace omx {

int cancel_main(const CancelOptions&) { return 125; }

}  // namespace omx
