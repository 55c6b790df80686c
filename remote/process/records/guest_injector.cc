#include "remote/process/records/guest_injector.h"

#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>

#include "protocol/base/kernel_abi.h"
#include "protocol/recorder/precondition.h"

namespace omx {

static void inject_again(GuestThread&);

// The only way a stop ends. While a process is frozen its threads stay where they stop; but all other clones wait for
// one of which home has made its half, and SIGCONT may be to come from who asks for the next.
void GuestInjector::resume(Thread& t, Resume how) {
    if (t.process->homing) return hooks_.rest(t, how);
    if (t.process->frozen && !hooks_.has_to_clone(t)) { t.held = how; return; }
    tracee::request(how.request, t.tid, 0, how.signal);
    if (how.signal) t.restart_is_ours = false;             // its handler ends that call, or begins it anew
}

void GuestInjector::skip_held_call(Thread& t, int64_t result) {
    auto regs = t.at_stop;
    end_call(regs, result);
    tracee::set_registers(t.tid, regs);
    resume(t);
}

// Back in front of its system call instruction, without a call: pending signals are handled, then it calls again.
void GuestInjector::rerun_held_call(Thread& t) {
    put_in_front_of_held_call(t);
    resume(t);
}

void put_in_front_of_held_call(GuestThread& t) {
    auto regs = t.at_stop;
    rewind_call(regs);
    tracee::set_registers(t.tid, regs);
}

// At a stop behind a system call instruction. Signals wait until the last of the calls is done: they would stop it.
bool GuestInjector::begin_injecting(Thread& t) {
    InjectedCall call;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (!tracee::registers(t.tid, call.regs) || !tracee::signal_mask(t.tid, call.mask))
        return false;  // it is being killed
    if (read_at<uint16_t>(memory, call.regs.rip - abi::kSyscallBytes) !=
        abi::kSyscallCode) {  // changed since it was executed
        hooks_.lose(*t.process, SYS_mmap, {}, "the call's instruction is gone");
        return false;
    }
    tracee::set_signal_mask(t.tid, ~uint64_t{0});
    t.injected = std::move(call);
    return true;
}

void inject(GuestThread& t, uint64_t nr, const CallArgs& args, Then then) {
    if (!OMX_EXPECT(t.injected, t.tid.value)) return;
    auto regs = t.injected->regs;
    point_at_call(regs, regs.rip - abi::kSyscallBytes, nr, args);
    t.injected->then = std::move(then);
    tracee::set_registers(t.tid, regs);
    tracee::request(PTRACE_SYSCALL, t.tid);                              // even while its process is frozen
}

// As if its own call had returned this.
void GuestInjector::end_injecting(Thread& t, uint64_t rax) {
    if (!OMX_EXPECT(t.injected, t.tid.value)) return;
    auto regs = t.injected->regs;
    end_call(regs, static_cast<int64_t>(rax));
    tracee::set_registers(t.tid, regs);
    tracee::set_signal_mask(t.tid, t.injected->mask);
    t.injected.reset();
    resume(t);
}

void GuestInjector::on_injected_stop(Thread& t, int status) {
    __ptrace_syscall_info info{};
    bool at_end = WSTOPSIG(status) == (SIGTRAP | 0x80) &&
                  ptrace(PTRACE_GET_SYSCALL_INFO, t.tid.value, sizeof info, &info) > 0 &&
                  info.op == PTRACE_SYSCALL_INFO_EXIT;
    // All signals are blocked: it can only be a fault at the instruction itself.
    if (status >> 16 == 0 && WSTOPSIG(status) != (SIGTRAP | 0x80))
        return hooks_.lose(*t.process, SYS_mmap, {}, "the call's instruction is gone");
    if (!at_end) {                                                       // its beginning, or a freeze
        tracee::request(PTRACE_SYSCALL, t.tid);
        return;
    }
    if (info.exit.rval <= -abi::kErestartSys && info.exit.rval >= -abi::kErestartBlock) return inject_again(t);
    auto then = std::move(t.injected->then);
    then(t, info.exit.rval);
}

// An interrupt of ours (it is wanted at home, say) has met the call before we had taken its notification: it has done nothing.
static void inject_again(GuestThread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    rewind_call(regs);
    tracee::set_registers(t.tid, regs);
    tracee::request(PTRACE_SYSCALL, t.tid);
}

void GuestInjector::on_injected_call(Thread& t, uint64_t notification, uint32_t nr) {
    auto& p = *t.process;
    if (nr == SYS_mmap) {
        auto number = static_cast<int>(t.lazy_mapping->args[4]);
        if (auto put = p.listener->install(notification, t.lazy_mapping->file->reader().get(), number); !put) {
            if (put.error().code != ENOENT)
                hooks_.lose(p, nr, t.lazy_mapping->args, fmt::format("{} (the node's limit of open files is too low?)",
                                                              put.error().what));
            return;
        }
        p.installed->insert(number);
    }
    p.listener->proceed(notification);
}

void kill_guest(GuestProcess& p) {
    p.killed = true;
    kill(p.pid.value, SIGKILL);
}

}  // namespace omx
