#include "loader/tracing/thread_steps.h"

#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/os/call_registers.h"
#include "protocol/recorder/precondition.h"

namespace omx {

SystemCalls asking_about_thread(uint64_t answers_at) {
    const uint64_t exit_word_at = answers_at + offsetof(ThreadAnswers, exit_word);
    return {{SYS_sigaltstack, {0, answers_at}, "asking for its alternate stack"},
            {SYS_prctl, {PR_GET_TID_ADDRESS, exit_word_at}, "this kernel lacks CONFIG_CHECKPOINT_RESTORE"}};
}

void note_answers(ThreadState& state, const ThreadAnswers& answers) {
    state.altstack_sp = reinterpret_cast<uint64_t>(answers.stack.ss_sp);
    state.altstack_size = answers.stack.ss_size;
    state.altstack_flags = answers.stack.ss_flags & ~SS_ONSTACK;
    state.clear_child_tid = answers.exit_word;
}

stack_t alternate_stack_of(const ThreadState& state) {
    return {reinterpret_cast<void*>(state.altstack_sp), state.altstack_flags, state.altstack_size};
}

SystemCalls restoring_thread(const ThreadState& s, uint64_t stack_at) {
    SystemCalls calls{{SYS_sigaltstack, {stack_at}, "setting an alternate stack"},
                      {SYS_set_tid_address, {s.clear_child_tid}, "setting an exit word"}};
    if (s.robust_list)
        calls.push_back({SYS_set_robust_list, {s.robust_list, s.robust_list_size}, "setting a robust list"});
    if (s.rseq) calls.push_back({SYS_rseq, {s.rseq, s.rseq_size, 0, s.rseq_signature}, "registering rseq"});
    return calls;
}

SystemCall queueing_for_thread(uint64_t pid, uint64_t tid, int signal, uint64_t info_at) {
    return {SYS_rt_tgsigqueueinfo, {pid, tid, static_cast<uint64_t>(signal), info_at}, "queueing a signal"};
}

SystemCall queueing_for_process(uint64_t tid, int signal, uint64_t info_at) {
    return {SYS_rt_sigqueueinfo, {tid, static_cast<uint64_t>(signal), info_at}, "queueing a signal"};
}

bool resume_sleep(CallInjector& thread, ThreadState& state, uint64_t left_at) {
    auto& regs = state.regs;
    OMX_EXPECT(state.sleep_ns != 0, state.tid.value);
    const bool is_futex = regs.orig_rax == SYS_futex;
    const auto result = thread.begin_and_interrupt(
        is_futex ? SystemCall{SYS_futex, {regs.rdi, regs.rsi, regs.rdx, left_at}}
                 : SystemCall{SYS_clock_nanosleep, {CLOCK_MONOTONIC, 0, left_at, state.sleep_rest}});
    if (thread.is_gone()) return false;  // The state may have been freed.
    if (!begins_again(-result)) {
        end_call(regs, result);
        return false;
    }
    regs.rax = static_cast<uint64_t>(result);
    // This tells the wait from a later one at the same place.
    regs.orig_rax = SYS_restart_syscall;
    return true;
}

}  // namespace omx
