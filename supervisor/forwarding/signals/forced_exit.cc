#include "supervisor/forwarding/signals/forced_exit.h"

#include <sys/syscall.h>

#include <algorithm>

#include "loader/tracing/tracee.h"
#include "protocol/base/kernel_abi.h"
#include "supervisor/base/options/run_options.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

constexpr uint64_t kExit32 = 1, kExitGroup32 = 252;

}  // namespace

bool is_in_exit_group(const DeputyThread& t) {
    user_regs_struct regs{};
    return tracee::registers(t.tid, regs) && regs.orig_rax == (is_64_bit(regs) ? SYS_exit_group : kExitGroup32);
}

void interrupt_threads_at_home(DeputyProcess& p) {
    for (auto& [tid, t] : p.threads) {
        if (!t->call.is_at_home() || t->to_stop) continue;
        t->asleep = asleep(tid);
        interrupt(*t);
    }
}

uint64_t exit_code_of(const DeputyProcess& p, uint64_t wanted) {
    const bool is_success = static_cast<uint8_t>(wanted) == 0;
    return p.watch.forces_exit || (p.watch.forbids_success && is_success) ? kExitOurFailure : wanted;
}

void force_exit_status(const DeputyThread& t) {
    user_regs_struct regs{};
    if (!tracee::registers(t.tid, regs)) return;
    const auto nr = regs.orig_rax;
    if (is_64_bit(regs) ? nr != SYS_exit && nr != SYS_exit_group : nr != kExit32 && nr != kExitGroup32) return;
    auto& code = is_64_bit(regs) ? regs.rdi : regs.rbx;
    code = exit_code_of(*t.process, code);
    tracee::set_registers(t.tid, regs);
}

bool exit_from_stop(const DeputyThread& t) {
    const bool is_deputy = t.process->slots && !t.call.is_at_home();
    auto instruction =
        is_deputy ? blob_address(omx_blob_called) - abi::kSyscallBytes : tracee::syscall_instruction_in(t.tid);
    user_regs_struct regs{};
    if (!tracee::registers(t.tid, regs) || !is_64_bit(regs)) return false;
    // `timeout` makes itself non-dumpable, which hides its memory, and then raises its child's signal.
    constexpr std::array<uint64_t, 3> kRaisingCalls{SYS_kill, SYS_tgkill, SYS_rt_sigprocmask};
    if (!instruction && std::ranges::contains(kRaisingCalls, regs.orig_rax))
        instruction = regs.rip - abi::kSyscallBytes;
    if (!instruction) return false;
    regs.rip = *instruction;
    regs.rax = SYS_exit_group;
    regs.rdi = kExitOurFailure;
    regs.orig_rax = abi::kNoCall;
    // No handler may run first.
    return tracee::set_signal_mask(t.tid, ~uint64_t{0}) && tracee::set_registers(t.tid, regs) && tracee::resume(t.tid);
}

void deliver_fatal_signal(const DeputyProcess& p, HomeTid tid, int signal) {
    const auto thread = p.threads.find(tid);
    if (!p.watch.forces_exit || thread == p.threads.end() || !exit_from_stop(*thread->second))
        tracee::resume(tid, signal);
}

}  // namespace omx
