#include "supervisor/saving/restore/blank_process.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "loader/image/image_check.h"
#include "loader/procfs/core_limit.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/masks.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

// 0 if it has ended.
int next_stop_of(HomeTid tid) {
    int status = 0;
    bool has_stopped = waitpid(tid.value, &status, __WALL) == tid.value && WIFSTOPPED(status);
    return has_stopped && tracee::event_of(status) != PTRACE_EVENT_EXIT ? status : 0;
}

// Only a fault or SIGSTOP can come, since all else is blocked.
bool is_fault(int status) {
    return tracee::event_of(status) == 0 && WSTOPSIG(status) != SIGSTOP && WSTOPSIG(status) != tracee::kSyscallStop;
}

class BlankRunner : public CallRunner {
public:
    bool reach_call_stop(HomeTid tid) override {
        for (int status = 0; tracee::resume_to_syscall_stop(tid) && (status = next_stop_of(tid)) && !is_fault(status);)
            if (WSTOPSIG(status) == tracee::kSyscallStop) return true;
        return false;
    }
    std::optional<int> stop_where_calls_restart(HomeTid tid) override {
        for (int status = 0;
             tracee::interrupt(tid) && tracee::resume(tid) && (status = next_stop_of(tid)) && !is_fault(status);)
            if (tracee::event_of(status) == PTRACE_EVENT_STOP) return status;
        return std::nullopt;
    }
};

}  // namespace

CallRunner& blank_runner() {
    static BlankRunner runner;
    return runner;
}

Status choose_next_id(pid_t id) {
    auto failure = fmt::format("pid {} cannot be chosen (is kernel.pid_max lower?)", id);
    UniqueFd last(open("/proc/sys/kernel/ns_last_pid", O_WRONLY | O_CLOEXEC));
    return last ? write_text(last.get(), std::to_string(id - 1), failure) : fail_errno(failure);
}

Result<BlankProcess> BlankProcess::of_stub(HomePid pid) {
    HomeTid tid(pid.value);
    user_regs_struct regs{};
    if (tracee::event_of(next_stop_of(tid)) != PTRACE_EVENT_EXEC || !blank_runner().reach_call_stop(tid) ||
        !tracee::registers(tid, regs))
        return fail("omxsup's stub cannot be executed from a memfd");
    auto instruction = tracee::syscall_instruction_in(tid);
    if (!instruction) return fail("this kernel has no vDSO");
    uint64_t vdso = *instruction - tracee::syscall_offset_in_vdso().value_or(0);
    BlankProcess stub{CallInjector(blank_runner(), tid, *instruction), vdso};
    stub.calls.use_scratch(regs.rsp / kPage * kPage - kPage);
    return stub;
}

Result<BlankProcess> BlankProcess::clone(pid_t id, uint64_t flags) {
    OMX_TRY(choose_next_id(id));
    auto made = calls.require("making a process", SYS_clone, flags);
    OMX_TRY(calls.status());
    if (made != id || !next_stop_of(HomeTid(id)))
        return fail(fmt::format("pid {} cannot be chosen (is kernel.pid_max lower?)", id));
    auto child = *this;
    child.calls = calls.for_thread(HomeTid(id));
    return child;
}

void BlankProcess::end(int wait_status) {
    auto tid = calls.tid();
    int signal = WIFSIGNALED(wait_status) ? WTERMSIG(wait_status) : 0;
    if (signal) {
        calls.call(SYS_rt_sigaction, signal, calls.put(SignalAction()), 0, sizeof(uint64_t));
        if (leaves_core(signal)) calls.call(SYS_prctl, PR_SET_DUMPABLE, 0);
        tracee::set_signal_mask(tid, ~bit(std::min(signal, 64)));
    }
    // SIGKILL would take it out of its stop, and then it could not be detached.
    calls.prepare(signal == SIGKILL ? SystemCall{SYS_kill, {static_cast<uint64_t>(tid.value), SIGKILL}}
                                    : SystemCall{SYS_exit_group, {WEXITSTATUS(static_cast<uint64_t>(wait_status))}});
    if (signal != SIGKILL) kill(tid.value, signal);
    tracee::detach(tid);
}

}  // namespace omx
