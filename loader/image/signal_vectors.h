// The vector state in a signal frame. A handler may return on another machine than the one that it began on, so on a
// node with another XSAVE layout a frame is kept in home's layout while its handler runs.
#pragma once
#include "loader/image/vector_state.h"
#include "protocol/syscalls/guest_memory.h"

namespace omx {

class SignalVectors {
public:
    SignalVectors(const XsaveLayout& node, const XsaveLayout& home) : node_(node), home_(home) {}

    // At a handler's first instruction. It may move the frame down, and changes the registers then. False: the frame
    // stays in the node's layout, and the process must not leave before the handler has returned.
    bool on_entry(GuestMemory&, user_regs_struct&) const;

    enum class Return { converted, was_kept, needs_home };
    // Just before the kernel reads the frame. `stack` is the stack pointer of rt_sigreturn.
    Return on_return(GuestMemory&, uint64_t stack) const;

private:
    XsaveLayout node_, home_;
};

}  // namespace omx
