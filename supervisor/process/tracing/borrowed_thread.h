// Lets a thread that is stopped at home make calls with all its signals blocked. Unless it is gone by then, the
// destructor gives it back its registers, its mask and the memory that was borrowed.
#pragma once
#include "loader/image/image.h"
#include "loader/tracing/call_injector.h"

namespace omx {

// A thread that was stopped in an interrupted call needs `stop_where_calls_restart` after its last call.
class BorrowedThread : public CallInjector {
public:
    BorrowedThread(CallRunner&, HomeTid, uint64_t instruction);
    ~BorrowedThread();
    BorrowedThread(const BorrowedThread&) = delete;
    BorrowedThread& operator=(const BorrowedThread&) = delete;

    // Uses the last page of the main stack as scratch memory. All other threads of the process must be stopped.
    Status borrow_scratch(const Image&, size_t bytes);
    // For a new program, which has nothing below its stack pointer.
    void use_scratch_below_stack(size_t bytes) { use_scratch(before_.regs.rsp - bytes); }
    [[nodiscard]] uint64_t own_mask() const { return before_.blocked; }
    // The thread gets nothing back.
    void keep() { is_kept_ = true; }

private:
    ThreadState before_;
    Bytes borrowed_;
    bool is_kept_ = false;
};

}  // namespace omx
