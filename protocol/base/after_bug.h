#pragma once

namespace omx {

// After say_bugs_to, a crash or a failed check calls `report` from its signal handler, with that descriptor.
void after_bug(void (*report)(int fd));

}  // namespace omx
