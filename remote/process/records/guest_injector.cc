#include "remote/process/records/guest_injector.h"

#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>

#include "loader/image/protection_keys.h"
#include "loader/restore/restore.h"
#include "loader/tracing/next_stop.h"
#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"

namespace omx {

static void inject_again(GuestThread&);

// Makes a thread at rest make a call that its filter lets through, here and now: nothing else of its process goes on. It
// doesn't go on from there afterwards, its registers have been taken before.
std::optional<int64_t> make_call(GuestThread& t, uint64_t instruction, uint64_t nr, const CallArgs& args) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || !tracee::set_signal_mask(t.tid, tracee::kAllButTrap))
        return std::nullopt;
    regs.rip = instruction, regs.rax = nr, regs.orig_rax = ~uint64_t{0};
    regs.rdi = args[0], regs.rsi = args[1], regs.rdx = args[2], regs.r10 = args[3];
    if (!tracee::set_registers(t.tid, regs)) return std::nullopt;
    // An interrupt that was still pending stops it once more before the instruction.
    for (int tries = 0; tries < 4; tries++) {
        if (!tracee::request(PTRACE_SINGLESTEP, t.tid) || !take_stop(t.tid) || !tracee::registers(t.tid, regs)) return std::nullopt;
        if (regs.rip == instruction + 2) return static_cast<int64_t>(regs.rax);
    }
    return std::nullopt;
}

// Several in one go (ListedCall). The bits of all their results together: negative if one has failed. nullopt: the thread has ended.
std::optional<int64_t> make_calls(GuestThread& t, uint64_t list, size_t count) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || !tracee::set_signal_mask(t.tid, tracee::kAllButTrap)) return std::nullopt;
    regs.rip = t.process->system_call + kListedCalls, regs.orig_rax = ~uint64_t{0};
    regs.r12 = list, regs.r13 = count, regs.r14 = 0;
    if (!tracee::set_registers(t.tid, regs)) return std::nullopt;
    for (int tries = 0; tries < 4; tries++) {                         // as above
        auto status = tracee::request(PTRACE_CONT, t.tid) ? take_stop(t.tid) : std::nullopt;
        if (!status || !tracee::registers(t.tid, regs)) return std::nullopt;
        if (*status >> 8 == SIGTRAP && regs.r13 == 0) return static_cast<int64_t>(regs.r14);
    }
    return std::nullopt;
}

// Hardly anybody has a key, which one stop tells. Else each takes one.
uint16_t ask_for_keys(GuestThread& t) {
    auto& p = *t.process;
    std::vector<ListedCall> list;
    for (auto [nr, a] : asking_for_keys()) list.push_back({nr, {a[0], a[1], a[2], a[3]}});
    if (list.empty()) return 0;
    bool listed = p.memory.write_forced(GuestAddr(p.scratch), std::as_bytes(std::span(list)));
    if (listed && make_calls(t, p.scratch, list.size()) == -EINVAL) return 0;
    std::vector<int64_t> results;
    for (auto [nr, a] : asking_for_keys()) results.push_back(make_call(t, p.system_call, nr, {a[0], a[1], a[2], a[3]}).value_or(0));
    return keys_told(results);
}

// The only way a stop ends. While a process is frozen its threads stay where they stop; but all other clones wait for
// one of which home has made its half, and SIGCONT may be to come from who asks for the next.
void GuestInjector::resume(Thread& t, Resume how) {
    if (t.process->homing) return hooks_.rest(t, how);
    if (t.process->frozen && !hooks_.has_to_clone(t)) { t.held = how; return; }
    bool done = tracee::request(how.request, t.tid, 0, how.signal);
    if (how.signal) t.restart_is_ours = false;             // its handler ends that call, or begins it anew
    OMX_DEBUG("{}: resumed by {} with signal {}: {}", t.tid.value, how.request, how.signal,
              done ? "" : strerror(errno));
}

void GuestInjector::skip_held_call(Thread& t, int64_t result) {
    auto regs = t.at_stop;
    regs.orig_rax = ~uint64_t{0};                              // the kernel makes no call and leaves rax alone
    regs.rax = static_cast<uint64_t>(result);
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
    regs.rax = regs.orig_rax;
    regs.orig_rax = ~uint64_t{0};
    regs.rip -= 2;
    tracee::set_registers(t.tid, regs);
}

// At a stop behind a system call instruction. Signals wait until the last of the calls is done: they would stop it.
bool GuestInjector::begin_injecting(Thread& t) {
    InjectedCall call;
    uint16_t code = 0;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (!tracee::registers(t.tid, call.regs) ||
        ptrace(PTRACE_GETSIGMASK, t.tid.value, sizeof call.mask, &call.mask) < 0)
        return false;                                                    // it is being killed
    memory.read(GuestAddr(call.regs.rip - 2), std::as_writable_bytes(std::span(&code, 1)));
    if (code != kSyscallInstruction) {                                   // changed since it was executed
        hooks_.lose(*t.process, SYS_mmap, {}, "the call's instruction is gone");
        return false;
    }
    uint64_t all = ~uint64_t{0};
    ptrace(PTRACE_SETSIGMASK, t.tid.value, sizeof all, &all);
    t.injected = std::move(call);
    return true;
}

void inject(GuestThread& t, uint64_t nr, const CallArgs& args, Then then) {
    auto regs = t.injected->regs;
    regs.rax = nr;
    regs.orig_rax = ~uint64_t{0};
    regs.rdi = args[0], regs.rsi = args[1], regs.rdx = args[2];
    regs.r10 = args[3], regs.r8 = args[4], regs.r9 = args[5];
    regs.rip -= 2;
    t.injected->then = std::move(then);
    tracee::set_registers(t.tid, regs);
    tracee::request(PTRACE_SYSCALL, t.tid);                              // even while its process is frozen
}

// As if its own call had returned this.
void GuestInjector::end_injecting(Thread& t, uint64_t rax) {
    auto regs = t.injected->regs;
    regs.rax = rax;
    regs.orig_rax = ~uint64_t{0};
    tracee::set_registers(t.tid, regs);
    ptrace(PTRACE_SETSIGMASK, t.tid.value, sizeof t.injected->mask, &t.injected->mask);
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
    regs.rax = std::exchange(regs.orig_rax, ~uint64_t{0});
    regs.rip -= sizeof kSyscallInstruction;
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
