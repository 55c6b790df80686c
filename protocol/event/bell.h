// Says by a look into memory whether wait4(-1, __WALL) may find something. Asking the kernel costs a system call, of which each
// takes a microsecond on some virtual machines: a tenth of a forwarded call.
#pragma once
#include <memory>

namespace omx {

class Bell {
public:
    // It hasn't begun to listen. Null if this kernel can't (io_uring with a flag in memory: Linux 6.1).
    static std::unique_ptr<Bell> of_children();
    virtual ~Bell() = default;

    // From now on; it rings at once if there is something already. A system call, unless it is listening.
    virtual void listen() = 0;
    // Stays so until listen(). True while it doesn't listen: then one has to ask.
    virtual bool rang() const = 0;
};

}  // namespace omx
