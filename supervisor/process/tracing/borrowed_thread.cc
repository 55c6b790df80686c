#include "supervisor/process/tracing/borrowed_thread.h"

#include <sys/mman.h>

#include "loader/image/image_check.h"
#include "loader/image/thread_state.h"
#include "loader/tracing/tracee.h"
#include "supervisor/base/slow_io/tracee_memory.h"

namespace omx {

BorrowedThread::BorrowedThread(CallRunner& runner, HomeTid tid, uint64_t instruction)
    : CallInjector(runner, tid, instruction), before_(read_thread(tid)) {
    // The kernel forgets a restartable sequence once the thread has run elsewhere.
    TraceeMemory memory(tid);
    abort_restartable_sequence(before_, memory);
    is_kept_ = !tracee::set_signal_mask(tid, ~uint64_t{0});
}

BorrowedThread::~BorrowedThread() {
    if (is_kept_ || is_gone()) return;
    if (!borrowed_.empty()) put_bytes(borrowed_);
    tracee::set_registers(tid(), before_.regs);
    tracee::set_signal_mask(tid(), before_.blocked);
}

Status BorrowedThread::borrow_scratch(const Image& image, size_t bytes) {
    auto is_stack = [](const Region& region) { return region.kind == RegionKind::stack && (region.prot & PROT_WRITE); };
    auto stack = std::ranges::find_if(image.regions, is_stack);
    if (stack == image.regions.end()) return fail("it has no stack");
    use_scratch(stack->end - kPage);
    Bytes saved(bytes);
    get_bytes(saved);
    if (status()) borrowed_ = std::move(saved);
    return status();
}

}  // namespace omx
