// Shared mappings that no other process has or can get, such as the semaphore behind tqdm's lock. A checkpoint holds
// their content, and a recovery maps new shared memory in their place.
#pragma once
#include "loader/image/image.h"
#include "supervisor/base/options/components.h"

namespace omx {

// Turns each such mapping of a file into anonymous memory, whose content is in the image. `is_alone` says that no
// other process has the process's anonymous shared memory. An error says why there can be no checkpoint.
Status adopt_unshared_memory(Image&, SharedFiles&, const ProcessTable&, bool is_alone);

}  // namespace omx
