// With OMXSUP_TEST_EARLY_WARNINGS, a job warns of an exposed process after a second instead of minutes.
#include <cstdlib>

#include "supervisor/migration/to_checkpoint/exposure_history.h"

namespace omx {

ExposureThresholds lowered_thresholds() asm("__wrap__ZN3omx19exposure_thresholdsEv");
ExposureThresholds lowered_thresholds() {
    if (!std::getenv("OMXSUP_TEST_EARLY_WARNINGS")) return {};
    return {.work_s = 0.3, .exposed_s = 0.5};
}

}  // namespace omx
