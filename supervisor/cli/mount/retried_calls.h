// A path may lead to another file between the kernel's lookup and its use of the result. The kernel then repeats the
// system call, but only once. So the second lookup keeps the file open until it is used. Any thread may use this.
#pragma once
#include "supervisor/cli/mount/inode_table.h"

namespace omx {

class RetriedCalls {
public:
    struct Held {
        uint64_t id = 0;
        std::shared_ptr<MountedHandle> handle;
    };

    void begin(HomeTid caller);
    bool is_retrying(HomeTid caller);
    void hold(HomeTid caller, Held);
    // A symbolic link that is followed does not end the call.
    Held take(HomeTid caller, bool ends_call);

private:
    struct Retry {
        std::chrono::steady_clock::time_point since;
        Held held;
    };

    std::mutex mutex_;
    std::map<HomeTid, Retry> retries_;
};

}  // namespace omx
