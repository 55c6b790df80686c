// What the kernel lets a tracer see and set of a thread that stands in a ptrace stop: the same at home and on a node.
#pragma once
#include "loader/image/image.h"
#include "loader/os/call_registers.h"
#include "protocol/syscalls/guest_memory.h"

namespace omx {

// Its registers and vectors, mask, place of its restartable sequences, robust list. What only the thread itself can ask
// the kernel for (alternate stack, exit word) is not in it.
ThreadState read_thread(HomeTid);

// Registers, vectors and mask; false: it is gone. Not at the end of a system call: what was interrupted there is
// restarted only where the kernel looks at signals.
bool write_thread(HomeTid, const ThreadState&);

// Signals that wait for it alone, or for any thread of its process, blocked or not: the `most` oldest, in the order in
// which they came.
enum class SignalQueue { of_thread, of_process };
std::vector<siginfo_t> queued_signals(HomeTid, SignalQueue, size_t most = SIZE_MAX);

// Who was stopped within a restartable sequence goes on at its abort address: where it runs next is another CPU.
void abort_restartable_sequence(ThreadState&, GuestMemory&);

}  // namespace omx
