#include "remote/process/records/guest_calls.h"

#include <sys/syscall.h>

#include "loader/tracing/next_stop.h"

namespace omx {
namespace {

class GuestRunner : public CallRunner {
public:
    bool reach_call_stop(HomeTid tid) override {
        while (auto status = tracee::resume_to_syscall_stop(tid) ? take_stop(tid) : std::nullopt)
            if (*status >> 8 == tracee::kSyscallStop) return true;
        return false;
    }
    std::optional<int> stop_where_calls_restart(HomeTid tid) override {
        return tracee::interrupt(tid) && tracee::resume(tid) ? take_stop(tid) : std::nullopt;
    }
    // A pending interrupt or SIGTRAP, or the end of a skipped call, stops the thread before the instruction.
    bool run_call(HomeTid tid, uint64_t instruction) override {
        constexpr int kMostStops = 8;
        user_regs_struct regs{};
        for (int stops = 0; stops < kMostStops; stops++) {
            if (!tracee::request(PTRACE_SINGLESTEP, tid) || !take_stop(tid) || !tracee::registers(tid, regs)) break;
            if (regs.rip == instruction + abi::kSyscallBytes) return true;
        }
        return false;
    }
};

}  // namespace

CallRunner& guest_runner() {
    static GuestRunner runner;
    return runner;
}

CallInjector injector_for(HomeTid tid, const GuestProcess& p) {
    tracee::set_signal_mask(tid, tracee::kAllButTrap);
    return {guest_runner(), tid, p.system_call};
}

// The thread passes the filter's stop and the clone's event, and ends behind its step.
HomeTid inject_clone(const GuestThread& t, const CallArgs& args) {
    auto calls = injector_for(t.tid, *t.process);
    calls.prepare({SYS_clone, args});
    unsigned long child = 0;
    while (auto status =
               !calls.is_gone() && tracee::request(PTRACE_SINGLESTEP, t.tid) ? take_stop(t.tid) : std::nullopt) {
        const int event = tracee::event_of(*status);
        if (event == PTRACE_EVENT_FORK || event == PTRACE_EVENT_CLONE) tracee::event_message(t.tid, child);
        if (event == 0 && WSTOPSIG(*status) != SIGSTOP) break;
    }
    return HomeTid(static_cast<pid_t>(child));
}

}  // namespace omx
