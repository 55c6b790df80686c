// The calls by which a deputy creates a task, as they lie in its mailbox.
#pragma once
#include <linux/sched.h>
#include <cstdint>

namespace omx {

// What a clone of a process takes and gives at home. Its descriptor is the deputy's, the number is told with the reply.
struct ProcessClone {
    clone_args args{};  // for flags that clone(2) doesn't have
    int32_t pidfd = -1;
};

}  // namespace omx
