#include "supervisor/process/tripwires/leave_checks.h"

#include <sys/syscall.h>
#include <sys/wait.h>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/masks.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/tripwires/layout.h"
#include "supervisor/process/tripwires/libc_patch.h"
#include "supervisor/process/tripwires/tripwires.h"

extern "C" const std::byte omx_tripwire_start[], omx_tripwire_checks[], omx_tripwire_asked[], omx_tripwire_done[],
    omx_tripwire_end[];

namespace omx {
namespace {

// If a step raises one of these while it is blocked or ignored, the kernel resets its action.
constexpr uint64_t kFaults = bit(SIGSEGV) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGILL), kOfSteps = kFaults | bit(SIGTRAP);

// The signal is kept here meanwhile. Queued again, a real-time signal would fall behind later ones.
class WayOut {
public:
    WayOut(DeputyThread& t, const siginfo_t& info) : thread_(t), tid_(t.tid), memory_(t.tid), info_(info) {}
    bool is_open();
    bool take();

private:
    enum class Step : uint8_t { made, disturbed, ends };

    [[nodiscard]] uint64_t address_of(const std::byte* label) const {
        return page_ + static_cast<uint64_t>(label - &omx_tripwire_start[0]);
    }
    [[nodiscard]] bool is_in_page() const { return regs_.rip - page_ < kPage; }
    bool is_before_call() { return stands_at_system_call(regs_, memory_); }
    void announce();
    Step step();
    void enter_call();

    DeputyThread& thread_;
    HomeTid tid_;
    TraceeMemory memory_;
    siginfo_t info_;
    user_regs_struct regs_{};
    uint64_t page_ = 0;
    bool is_announced_ = false, owes_stop_ = false;
};

bool WayOut::is_open() {
    if ((bit(info_.si_signo) & kOfSteps) || !tracee::registers(tid_, regs_)) return false;
    page_ = regs_.rip - regs_.rip % kPage;
    const uint64_t done = address_of(&omx_tripwire_done[0]);
    const bool is_in_call = static_cast<int64_t>(regs_.orig_rax) >= 0 && begins_again(-static_cast<int64_t>(regs_.rax));
    const bool has_changed_mask = address_of(&omx_tripwire_asked[0]) <= regs_.rip && regs_.rip < done;
    if (is_in_call || has_changed_mask || regs_.rip >= address_of(&omx_tripwire_end[0]) ||
        !LibcPatch::has_checks_at(memory_, page_))
        return false;
    is_announced_ = regs_.rip == done && regs_.orig_rax == SYS_rt_sigprocmask;
    const TaskStatus status(tid_);
    return !((status.mask("SigIgn") | status.pending()) & bit(SIGTRAP));
}

// It replaces the check's own calls, which would see the wrong mask. A needless announcement only costs stops.
void WayOut::announce() {
    if (auto& tripwires = thread_.process->tripwires)
        tripwires->on_announcement(tid_, regs_.rsp + OMX_TRIPWIRE_FRAME_BYTES);
    regs_.rip = address_of(&omx_tripwire_done[0]);
    tracee::set_registers(tid_, regs_);
    is_announced_ = true;
}

// It goes on through interrupts and job control, because only the stop for a signal can deliver ours.
WayOut::Step WayOut::step() {
    for (long passed = 0; tracee::request(PTRACE_SINGLESTEP, tid_, 0, passed);) {
        const auto status = await_stop(tid_);
        const bool is_event_stop = status && tracee::event_of(*status) == PTRACE_EVENT_STOP;
        siginfo_t met{};
        if (!status || (tracee::event_of(*status) && !is_event_stop) || !take_stop(tid_)) break;
        owes_stop_ |= is_event_stop;
        passed = !is_event_stop && WSTOPSIG(*status) == SIGSTOP ? SIGSTOP : 0;
        if (is_event_stop || passed) continue;
        if (!tracee::signal_info(tid_, met) || !tracee::registers(tid_, regs_)) break;
        // A fault comes again by itself.
        if (met.si_code <= 0) tgkill(thread_.process->pid.value, tid_.value, met.si_signo);
        return met.si_signo == SIGTRAP && met.si_code == TRAP_TRACE ? Step::made : Step::disturbed;
    }
    return Step::ends;
}

// The kernel queues the blocked signal again, so that it interrupts the call. The stop is left to the event loop.
void WayOut::enter_call() {
    tracee::resume_to_syscall_stop(tid_, info_.si_signo);
    std::ignore = await_stop(tid_);
}

bool WayOut::take() {
    constexpr int kMostSteps = 150;
    uint64_t mask = 0;
    if (!tracee::signal_mask(tid_, mask) || !tracee::set_signal_mask(tid_, ~kOfSteps | (mask & kFaults))) return true;
    const bool may_wait = info_.si_signo < kFirstRealTime;
    // An announcement takes so long that without it the signal would have met the call.
    auto has_to_go_on = [&] { return is_in_page() || (is_announced_ && may_wait); };
    auto last = Step::made;
    for (int i = 0; i < kMostSteps && last == Step::made && has_to_go_on(); i++) {
        if (!is_before_call())
            last = step();
        else if (is_in_page() && regs_.rip >= address_of(&omx_tripwire_checks[0]))
            announce();
        else
            break;
    }
    if (last == Step::ends) return false;
    tracee::set_signal_info(tid_, info_);
    // A call would swallow the interrupt that brings back a group-stop.
    const bool enters = may_wait && has_to_go_on() && is_before_call() && !owes_stop_;
    if (enters) enter_call();
    tracee::set_signal_mask(tid_, mask);
    if (!enters && (owes_stop_ || thread_.to_stop)) tracee::interrupt(tid_);
    return !enters;
}

}  // namespace

bool leave_checks_before_handler(DeputyThread& t, const siginfo_t& info) {
    WayOut way(t, info);
    return !t.call.is_at_home() || t.process->fresh || t.process->borrowed || !way.is_open() || way.take();
}

}  // namespace omx
