// Tells whose a new task is. For threads it avoids /proc, where the first look at a task costs as much as making a
// thread.
#pragma once
#include "protocol/base/types.h"

namespace omx {

class TaskOrigins {
public:
    struct Origin {
        HomePid process;  // It is 0 if the task is gone.
        HomePid parent;   // Only for the first thread of a process.
    };
    Origin of(HomeTid);

private:
    HomePid last_with_threads_;
};

}  // namespace omx
