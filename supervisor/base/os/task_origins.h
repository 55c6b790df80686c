// Tells whose a new task is. It avoids /proc if it can, where the first look at a task costs as much as making a
// thread.
#pragma once
#include <string>

#include "protocol/base/types.h"

namespace omx {

class TaskOrigins {
public:
    struct Origin {
        HomePid process;      // It is 0 if the task is gone.
        HomePid parent;       // Only for the first thread of a process.
        std::string program;  // Empty if it is not known.
    };
    // The maker has reported a task that has not stopped yet.
    void note_clone(HomeTid child, HomePid maker, const std::string& program);
    Origin of(HomeTid);

private:
    HomePid last_with_threads_;
    Origin last_clone_;
};

}  // namespace omx
