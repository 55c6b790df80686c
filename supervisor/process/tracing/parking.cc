#include "supervisor/process/tracing/parking.h"

#include <sys/syscall.h>
#include <sys/wait.h>

#include "loader/image/thread_state.h"
#include "loader/tracing/tracee.h"
#include "supervisor/base/slow_io/tracee_memory.h"

namespace omx {
namespace {

// Only SIGSTOP can come first, since nothing blocks it.
bool await_event_stop(ParkedThread& thread) {
    while (tracee::wait_stop(thread.tid, thread.status)) {
        if (tracee::event_of(thread.status) != 0) return true;
        tracee::interrupt(thread.tid);
        tracee::resume(thread.tid, WSTOPSIG(thread.status));
    }
    return false;
}

// A supervisor that has died in the middle of this may have let the thread go on already.
void restore_parked(const ParkedThread& thread) {
    user_regs_struct now{};
    if (thread.site) {
        if (!tracee::registers(thread.tid, now) || now.rip - thread.site > abi::kSyscallBytes) return;
        tracee::set_registers(thread.tid, thread.registers);
    }
    tracee::set_signal_mask(thread.tid, thread.blocked);
}

}  // namespace

void park(std::span<ParkedThread> threads) {
    for (auto& thread : threads) {
        if (!tracee::signal_mask(thread.tid, thread.blocked)) continue;
        tracee::set_signal_mask(thread.tid, ~uint64_t{0});
        if (!thread.site) continue;
        auto state = read_thread(thread.tid);
        TraceeMemory memory(thread.tid);
        abort_restartable_sequence(state, memory);
        thread.registers = state.regs;
        // Unlike other waits, pause leaves alone what the kernel needs to go on with an interrupted sleep.
        point_at_call(state.regs, thread.site, SYS_pause, call_arguments(state.regs));
        tracee::set_registers(thread.tid, state.regs);
    }
}

bool take_hold(std::span<ParkedThread> threads) {
    for (auto& thread : threads) {
        bool is_seized =
            thread.site ? tracee::seize(HomePid(thread.tid.value)).has_value() : tracee::seize_deputy(thread.tid);
        thread.status = is_seized && tracee::interrupt(thread.tid) ? 1 : 0;
    }
    bool has_all = true;
    for (auto& thread : threads) {
        if (thread.status && await_event_stop(thread))
            restore_parked(thread);
        else
            thread.status = 0, has_all = false;
    }
    return has_all;
}

}  // namespace omx
