#include "supervisor/process/tracing/seizing.h"

#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/ucontext.h>
#include <sys/wait.h>

#include <algorithm>
#include <atomic>
#include <cstring>

#include "loader/os/task_status.h"
#include "supervisor/process/blocked_calls/divisible_calls.h"
#include "supervisor/process/records/new_program.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/descriptor_io.h"

namespace omx {

namespace {

// A thread that executes another program has a lock of its process (the kernel's cred_guard_mutex) until all others have ended.
// PTRACE_SEIZE waits for that lock, and those that we hold already end only if we let them: both would wait for ever. So a
// timer's signal interrupts PTRACE_SEIZE, which the kernel begins anew behind the handler, and that lets them end.
class Seizing {
public:
    explicit Seizing(HomePid pid) {
        process_ = pid, some_ended_ = false;
        struct sigaction action{};
        action.sa_sigaction = let_them_end;
        action.sa_flags = SA_SIGINFO;
        sigset_t ours;
        sigemptyset(&ours), sigaddset(&ours, SIGALRM);
        sigaction(SIGALRM, &action, &action_before_);
        sigprocmask(SIG_UNBLOCK, &ours, &mask_before_);
        constexpr timeval often{0, 5000};
        ring({often, often});
    }
    ~Seizing() {
        ring({});
        sigaction(SIGALRM, &action_before_, nullptr);
        sigprocmask(SIG_SETMASK, &mask_before_, nullptr);
    }
    Seizing(const Seizing&) = delete;

    // Since it was asked last.
    static bool some_have_ended() { return some_ended_.exchange(false); }

private:
    static void ring(itimerval when) { setitimer(ITIMER_REAL, &when, nullptr); }
    // Not in the middle of anything else, where it couldn't ask for memory.
    static bool is_in_front_of_ptrace(const void* context) {
        auto& regs = static_cast<const ucontext_t*>(context)->uc_mcontext.gregs;
        constexpr uint16_t kCall = 0x050f;
        return regs[REG_RAX] == SYS_ptrace &&
               std::memcmp(reinterpret_cast<const void*>(regs[REG_RIP]), &kCall, sizeof kCall) == 0;
    }
    static void let_them_end(int, siginfo_t*, void* context) {
        if (!is_in_front_of_ptrace(context)) return;
        int before = errno;
        for (auto tid : tasks_of(process_)) {
            constexpr int how = WEXITED | WSTOPPED | WNOHANG | __WALL;
            auto id = static_cast<id_t>(tid.value);
            siginfo_t info{};
            if (waitid(P_PID, id, &info, how | WNOWAIT) != 0 || !info.si_pid) continue;
            bool ends = info.si_code == CLD_TRAPPED && info.si_status == (SIGTRAP | PTRACE_EVENT_EXIT << 8);
            bool has_ended = info.si_code == CLD_EXITED || info.si_code == CLD_KILLED || info.si_code == CLD_DUMPED;
            if (!ends && !has_ended) continue;     // the job sees to it
            waitid(P_PID, id, &info, how);
            if (ends) tracee::resume(tid);
            some_ended_ = true;
        }
        errno = before;
    }

    static inline HomePid process_;
    static inline std::atomic<bool> some_ended_;
    struct sigaction action_before_{};
    sigset_t mask_before_{};
};

// What the kernel asks, in its order: ptrace(2), "Ptrace access mode checking". With the remedy.
std::optional<std::string> why_not_to_be_traced(HomePid pid) {
    struct stat memory{};
    auto user = TaskStatus(pid).number("Uid").value_or(0);
    bool privileged = may_trace_anybody();
    if (!privileged && user != getuid()) return fmt::format("belongs to user {}: that user can move it, or root", user);
    if (!privileged && stat(fmt::format("/proc/{}/mem", pid.value).c_str(), &memory) == 0 && memory.st_uid != user)
        return "is not dumpable (it has privileges, or has closed itself by prctl): only root can move it";
    int scope = ptrace_scope();
    if (scope == 0 || (privileged && scope < 3)) return std::nullopt;
    return fmt::format("can't be traced, for kernel.yama.ptrace_scope is {}: {}", scope,
                       scope == 1   ? "start it by `omxsup run`, or ask as root, or `sysctl kernel.yama.ptrace_scope=0`"
                       : scope == 2 ? "ask as root, or `sysctl kernel.yama.ptrace_scope=0`"
                                    : "that lasts until the machine starts anew with another setting");
}

}  // namespace

int ptrace_scope() { return static_cast<int>(kernel_setting("/proc/sys/kernel/yama/ptrace_scope", 0)); }

// Each thread by itself; those that are made meanwhile by one that is held already are held from the start.
Status hold_running(HeldProcess& held) {
    auto pid = held.pid;
    if (auto tracer = TaskStatus(pid).number("TracerPid").value_or(0); tracer && !tracee::is_ours(HomeTid(pid.value)))
        return fail(fmt::format("process {} is traced by process {}", pid.value, tracer));
    // Some 2 ms: who is just executing a program can't be traced for a moment, or seems to have no main thread any more.
    constexpr int kRefusals = 50;
    int refused = 0;
    auto fails = [&](std::string_view how) { return fail(fmt::format("process {} {}", pid.value, how)); };
    // Even to be detached again it would have to stop.
    if (auto may = may_interrupt_calls(pid); !may) return fails("can't leave: " + may.error().what);
    Seizing seizing(pid);
    for (bool more = true; std::exchange(more, false);) {
        for (auto tid : tasks_of(pid)) {
            if (std::ranges::find(held.threads, tid) != held.threads.end()) continue;
            auto seized = tracee::seize(HomePid(tid.value));
            bool ours = !seized && tracee::is_ours(tid);
            bool ended = !seized && !ours && TaskStatus(tid).has_ended(), leads = tid.value == pid.value;
            if (ended && !leads) continue;
            more = true;
            if (seized || ours) held.threads.push_back(tid);
            else if (++refused <= kRefusals) continue;
            else if (!ended) return fails(why_not_to_be_traced(pid).value_or("can't be traced: " + std::string(std::strerror(seized.error().code))));
            else return fails(held.threads.empty() ? "has ended" : "can't leave: its main thread has ended");
        }
        if (!Seizing::some_have_ended()) continue;
        std::erase_if(held.threads, [](HomeTid tid) { return !tracee::is_ours(tid); });
        more = true;
    }
    if (held.threads.empty()) return fails("has ended");
    if (TaskStatus(pid).number("CoreDumping").value_or(0)) return fails("is just leaving a core file");      // see interrupt
    return {};
}

}  // namespace omx
