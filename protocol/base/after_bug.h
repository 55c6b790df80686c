#pragma once

namespace omx {

// After say_bugs_to, a crash or a failed check calls `report` from its signal handler, with that descriptor.
void after_bug(void (*report)(int fd));

// At a bug, `open` turns the descriptor of say_bugs_to into the one that is written to. It must not use the heap.
void open_for_bugs_by(int (*open)(int fd));

}  // namespace omx
