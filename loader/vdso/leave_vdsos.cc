#include "loader/vdso/leave_vdsos.h"
#include "loader/blobs.h"
#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/procfs/maps.h"
#include "loader/tracing/breakpoint.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/tracee.h"
#include "loader/vdso/our_vdso.h"
#include "protocol/base/masks.h"
#include <algorithm>
#include <bit>
#include <chrono>
#include <cstring>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <thread>
#include <unistd.h>
#include <utility>
#include <vector>

namespace omx {
namespace {

constexpr int kMostSteps = 10'000;
// Reading a clock takes less than a hundred. But it begins anew with every tick of the kernel's clock, 4 ms apart: where a step takes
// longer than 40 us, because others want the CPUs, it would never end.
constexpr int kStepsAtOnce = 150;
// getrandom may compute for seconds. It runs up to a breakpoint in slices, with a step between them for a system call that it makes.
constexpr std::chrono::microseconds kLongestSlice{10'000};
// What may come of a step, and of a pointer to nowhere that a clock is to be written to: where such a signal is blocked, the
// kernel unblocks it and makes its action the default one.
constexpr uint64_t kOfTheStep = bit(SIGTRAP) | bit(SIGSEGV) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGILL);

// While it lives the thread has only these unblocked.
class HeldSignals {
public:
    HeldSignals(HomeTid tid, uint64_t but) : tid_(tid) {
        if (!tracee::signal_mask(tid, mask_)) return;
        // A step would take its handler from a blocked SIGTRAP.
        uint64_t opened = mask_ & bit(SIGTRAP) ? bit(SIGTRAP) & ~TaskStatus(tid).pending() : 0;
        known_ = tracee::set_signal_mask(tid, (mask_ | ~but) & ~opened);
    }
    ~HeldSignals() { if (known_) tracee::set_signal_mask(tid_, mask_); }
    HeldSignals(const HeldSignals&) = delete;
    HeldSignals& operator=(const HeldSignals&) = delete;
    explicit operator bool() const { return known_; }

private:
    HomeTid tid_;
    uint64_t mask_ = 0;
    bool known_ = false;
};

bool is_event(int signal_and_event) { return signal_and_event >> 8 && signal_and_event >> 8 != PTRACE_EVENT_STOP; }

// nullopt: it ends or has ended, of which the tracer's loop is still to hear.
std::optional<int> next_stop(HomeTid tid) {
    auto status = await_stop(tid);
    return status && !is_event(*status >> 8) ? take_stop(tid) : std::nullopt;
}

std::optional<int> stop_again(HomeTid tid) {
    return tracee::interrupt(tid) && tracee::resume(tid) ? next_stop(tid) : std::nullopt;
}

// An interrupt or job control can overtake the SIGTRAP of our step or breakpoint, which the program must not get. The kernel delivers
// it before any other signal, and the next stop reports a group-stop again.
std::optional<int> discard_trap(HomeTid tid, std::optional<int> status) {
    while (status && *status >> 16 == PTRACE_EVENT_STOP) status = tracee::resume(tid) ? next_stop(tid) : std::nullopt;
    return status ? stop_again(tid) : status;
}

bool has_pending_trap(HomeTid tid) {
    for (const auto& info : queued_signals(tid, SignalQueue::of_thread))
        if (info.si_signo == SIGTRAP) return info.si_code == TRAP_TRACE || info.si_code == TRAP_BRKPT;
    return false;
}

// Behind one instruction.
std::optional<int> step(HomeTid tid, int signal) {
    auto status = tracee::request(PTRACE_SINGLESTEP, tid, 0, signal) ? next_stop(tid) : std::nullopt;
    return status && *status >> 16 == PTRACE_EVENT_STOP && has_pending_trap(tid) ? discard_trap(tid, status) : status;
}

bool has(const AddressRange& r, uint64_t at) { return r.start <= at && at < r.end; }

// The kernel builds its vDSO with frame pointers. In a prologue this finds another address or 0, which costs only a round.
uint64_t return_address(HomeTid tid, const user_regs_struct& regs, const Vdsos& vdsos) {
    constexpr int kMostFrames = 4;
    struct { uint64_t next, returns_to; } frame{regs.rbp, regs.rip};
    if (!has(vdsos.machines, regs.rip)) return 0;
    for (int depth = 0; depth < kMostFrames; depth++) {
        iovec ours{&frame, sizeof frame}, its{reinterpret_cast<void*>(frame.next), sizeof frame};
        // Other memory than the stack's top may be fetched on demand, and reading it would wait for that.
        if (frame.next - regs.rsp > 1024 || process_vm_readv(tid.value, &ours, 1, &its, 1, 0) != sizeof frame) return 0;
        if (!has(vdsos.machines, frame.returns_to)) return frame.returns_to;
    }
    return 0;
}

// Lets it run for so long or up to the breakpoint, but make no system call: it would see what we block. It stands in front of that one then.
std::optional<int> run_without_calls(HomeTid tid, std::chrono::microseconds time, const Breakpoint& breakpoint) {
    if (!tracee::request(PTRACE_SYSEMU, tid)) return std::nullopt;
    std::this_thread::sleep_for(time);
    tracee::interrupt(tid);
    auto status = next_stop(tid);
    if (status && breakpoint.was_hit()) return discard_trap(tid, status);
    user_regs_struct regs;
    if (!status || WSTOPSIG(*status) != tracee::kSyscallStop || !tracee::registers(tid, regs)) return status;
    rewind_call(regs);
    return tracee::set_registers(tid, regs) ? stop_again(tid) : std::nullopt;        // the kernel looks at signals there
}

// Of a system call that the kernel is about to make again (include/linux/errno.h).
bool is_restart(uint64_t result) { return -result >= 512 && -result <= 516; }

bool is_at_call_of_ours(uint64_t offset) {
    View code = our_vdso();
    return offset + 1 < code.size() && code[offset] == std::byte{0x0f} && code[offset + 1] == std::byte{0x05};
}

bool is_fault(int status) { return status >> 16 == 0 && WSTOPSIG(status) != SIGTRAP && (bit(WSTOPSIG(status)) & kOfTheStep); }

// It runs at full speed, and may get into its own code. A fault or breakpoint there comes again when it goes on. False: it ends.
bool run_for(HomeTid tid, std::chrono::microseconds time, const Breakpoint& breakpoint) {
    auto status = run_without_calls(tid, time, breakpoint);
    if (!status || *status >> 16 == PTRACE_EVENT_STOP) return status.has_value();
    siginfo_t info{};
    user_regs_struct regs;
    if (!tracee::signal_info(tid, info) || !tracee::registers(tid, regs)) return false;
    if (info.si_signo == SIGTRAP && info.si_code == SI_KERNEL) regs.rip--, tracee::set_registers(tid, regs);
    // Our interrupt must not be left pending.
    int signal = info.si_signo == SIGSTOP ? SIGSTOP : 0;
    return tracee::interrupt(tid) && tracee::resume(tid, signal) && next_stop(tid);
}

// Steps alone do where they are fast. Elsewhere each round finds the thread at another instruction, and sooner or later at one from
// which it gets out. So the number of rounds does not depend on the machine's speed.
Result<bool> step_out(HomeTid tid, const Vdsos& vdsos) {
    constexpr int kMostRounds = 1000;
    constexpr std::chrono::microseconds kLongest{250'000};
    std::chrono::microseconds time{20};
    HeldSignals held(tid, kOfTheStep);
    if (!held) return fail_errno("its signals can't be held");
    user_regs_struct regs, before;
    int most_steps = kStepsAtOnce;
    for (int round = 0; round < kMostRounds; round++) {
        for (int steps = 0; tracee::registers(tid, regs) && vdsos.hold(regs) && steps < most_steps; steps++) {
            auto status = step(tid, 0);
            if (!status) return fail("it has ended");
            // Let go on, it does so again, and its handler runs.
            if (is_fault(*status)) return fail("a thread has just been told to write a clock to nowhere (try again)");
        }
        if (!tracee::registers(tid, before) || !vdsos.hold(before)) return round > 0;
        Breakpoint breakpoint(tid, return_address(tid, before, vdsos));
        most_steps = breakpoint.is_set() ? 1 : kStepsAtOnce;
        if (!run_for(tid, time, breakpoint) || !tracee::registers(tid, regs)) return fail("it has ended");
        bool got_no_cpu = std::memcmp(&before, &regs, sizeof regs) == 0;
        if (got_no_cpu || (breakpoint.is_set() && time < kLongestSlice)) time = std::min(2 * time, kLongest);
    }
    return fail("a thread doesn't come out of the kernel's vDSO");
}

struct RunEnd {
    int signal = 0;          // The one at whose delivery the thread stands, or kEnds.
    bool owes_stop = false;  // A stop for job control or for an interrupt may have been taken, and has to be reported again.
};

// It ends early at job control and at a signal. The first step passes `signal` on.
RunEnd run_out(HomeTid tid, int signal, const Vdsos& vdsos) {
    std::chrono::microseconds time{20};
    int next_run = kStepsAtOnce;
    bool has_run = false;
    user_regs_struct regs;
    for (int steps = 1; steps < kMostSteps && tracee::registers(tid, regs) && vdsos.hold(regs); steps++) {
        bool runs = steps == next_run;
        Breakpoint breakpoint(tid, runs ? return_address(tid, regs, vdsos) : 0);
        auto status = runs ? run_without_calls(tid, time, breakpoint) : step(tid, std::exchange(signal, 0));
        if (runs) has_run = true, time = std::min(2 * time, kLongestSlice), next_run += breakpoint.is_set() ? 2 : kStepsAtOnce;
        siginfo_t stop{};
        if (!status || !tracee::signal_info(tid, stop)) return {kEnds};
        if (runs && *status >> 8 == (SIGTRAP | PTRACE_EVENT_STOP << 8)) continue;          // ours
        if (*status >> 16 == PTRACE_EVENT_STOP) return {0, true};
        if (runs || WSTOPSIG(*status) != SIGTRAP || stop.si_code <= 0) return {WSTOPSIG(*status)};
    }
    return {0, has_run};
}

// A tracer can pass a signal on only at the delivery of one. This SIGTRAP is delivered before the thread runs again.
bool stop_at_delivery(HomeTid tid, int passed, bool& owes_stop) {
    if (!tracee::set_signal_mask(tid, tracee::kAllButTrap) || syscall(SYS_tkill, tid.value, SIGTRAP) < 0) return false;
    while (auto status = tracee::resume(tid, std::exchange(passed, 0)) ? next_stop(tid) : std::nullopt) {
        if (*status >> 16 != PTRACE_EVENT_STOP) return true;
        owes_stop = true;
    }
    return false;
}

}  // namespace

bool Vdsos::hold(const user_regs_struct& regs) const {
    bool calls = static_cast<int64_t>(regs.orig_rax) >= 0;
    if (has(ours, regs.rip)) return !calls && !is_at_call_of_ours(regs.rip - ours.start);
    return has(machines, regs.rip) && !(calls && is_restart(regs.rax));
}

Vdsos vdsos_of(HomeTid tid) {
    Vdsos found;
    auto maps = maps_of(tid);
    auto process = ProcDir::open(HomePid(tid.value));
    if (!process) return found;
    if (auto at = find_our_vdso(*process, maps)) found.ours = {*at, *at + our_vdso_bytes()};
    auto machines = std::ranges::find(maps, "[vdso]", &MapsEntry::path);
    if (machines != maps.end()) found.machines = {machines->start, machines->end};
    return found;
}

Result<bool> step_out_of_vdsos(std::span<const HomeTid> threads, const Vdsos& vdsos) {
    bool some_have_run = false;
    for (auto tid : threads) {
        user_regs_struct regs;
        if (!tracee::registers(tid, regs) || !vdsos.hold(regs)) continue;
        auto has_run = OMX_VALUE(step_out(tid, vdsos));
        some_have_run |= has_run;
    }
    return some_have_run;
}

std::optional<int> step_out_before_handler(HomeTid tid, int signal, user_regs_struct regs, const Vdsos& vdsos) {
    if (bit(signal) & kOfTheStep || !vdsos.hold(regs)) return std::nullopt;
    HeldSignals held(tid, kOfTheStep);
    if (!held) return std::nullopt;
    // Blocked by now, it is put back among those that wait, with all that is known of it (ptrace_signal() in the kernel's
    // signal.c).
    auto end = run_out(tid, signal, vdsos);
    if (end.owes_stop) tracee::interrupt(tid);
    return end.signal;
}

bool step_out_keeping_signal(HomeTid tid, user_regs_struct regs, const Vdsos& vdsos) {
    constexpr int kMostRuns = 100;
    siginfo_t kept{}, met{};
    if (!vdsos.hold(regs) || !tracee::signal_info(tid, kept)) return true;
    HeldSignals held(tid, kOfTheStep);
    if (!held) return true;
    bool owes_stop = false;
    int passed = 0;
    uint64_t to_send = 0;
    for (int run = 0; run < kMostRuns && tracee::registers(tid, regs) && vdsos.hold(regs); run++) {
        auto end = run_out(tid, passed, vdsos);
        if (end.signal == kEnds || !tracee::signal_info(tid, met)) return false;
        owes_stop |= end.owes_stop;
        passed = end.signal == SIGSTOP ? SIGSTOP : 0;
        if (end.signal == 0 || passed) continue;
        if (met.si_code > 0) break;  // A fault comes again by itself.
        to_send |= bit(end.signal);
    }
    if (!stop_at_delivery(tid, passed, owes_stop) || !tracee::set_signal_info(tid, kept)) return false;
    for (; to_send; to_send &= to_send - 1) syscall(SYS_tkill, tid.value, std::countr_zero(to_send) + 1);
    if (owes_stop) tracee::interrupt(tid);
    return true;
}

}  // namespace omx
