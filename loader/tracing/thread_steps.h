// The part of a thread's state that only the thread itself can ask its kernel for, or set. Every dump and every restore
// takes its calls from here. A tracer reads and writes the rest (thread_state.h).
#pragma once
#include <csignal>

#include "loader/image/image.h"
#include "loader/tracing/call_injector.h"

namespace omx {

struct ThreadAnswers {
    stack_t stack{};
    uint64_t exit_word = 0;
};
// The kernel writes a ThreadAnswers at this address.
SystemCalls asking_about_thread(uint64_t answers_at);
void note_answers(ThreadState&, const ThreadAnswers&);

stack_t alternate_stack_of(const ThreadState&);
// The process must have that stack_t at `stack_at`. The thread must not be on an alternate stack, nor have an rseq
// area.
SystemCalls restoring_thread(const ThreadState&, uint64_t stack_at);

// Only a thread itself may queue a signal in another sender's name, and only under its own id, even if the signal is
// for its whole process. The ids are those that it sees.
SystemCall queueing_for_thread(uint64_t pid, uint64_t tid, int signal, uint64_t info_at);
SystemCall queueing_for_process(uint64_t tid, int signal, uint64_t info_at);

// The state must show the thread in a relative sleep, and `left_at` is the address of a timespec with the rest. The
// thread begins that rest and is interrupted, so that this kernel can go on with it. Returns false if it is over.
bool resume_sleep(CallInjector&, ThreadState&, uint64_t left_at);

}  // namespace omx
