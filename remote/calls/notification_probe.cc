#include "remote/calls/notification_probe.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstddef>

#include "loader/os/task_status.h"
#include "protocol/base/kernel_abi.h"
#include "remote/base/kernel_release.h"

namespace omx {
namespace {

constexpr unsigned kProbedFlags = SECCOMP_FILTER_FLAG_NEW_LISTENER | abi::kSeccompWaitKillableRecv;
constexpr long kProbeAnswer = 7117;

// Reports its listener, and then the result of each trapped call.
[[noreturn]] void make_trapped_calls(int report) {
    std::array<sock_filter, 4> code{{BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                                     BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_getppid, 0, 1),
                                     BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
                                     BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)}};
    sock_fprog program{code.size(), code.data()};
    // A thread of this class does not preempt the one that wakes it.
    sched_param priority{};
    sched_setscheduler(0, SCHED_BATCH, &priority);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    long result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, kProbedFlags, &program);
    while (write(report, &result, sizeof result) == sizeof result) result = syscall(SYS_getppid);
    _exit(0);
}

uint64_t switches_of(pid_t pid) {
    TaskStatus status{HomePid(pid)};
    return status.number("voluntary_ctxt_switches").value_or(0) +
           status.number("nonvoluntary_ctxt_switches").value_or(0);
}

// Both processes share one CPU, so an unchanged count of switches proves that the answer has overtaken the signal.
bool answer_survives_signal() {
    constexpr int kMostTrials = 50, kPatienceMs = 2000;
    cpu_set_t one{};
    CPU_SET(sched_getcpu(), &one);
    struct sigaction handler{};
    handler.sa_handler = [](int) {};
    sigset_t none{};
    int report[2];
    if (sched_setaffinity(0, sizeof one, &one) != 0 || sigaction(SIGUSR1, &handler, nullptr) != 0 ||
        sigprocmask(SIG_SETMASK, &none, nullptr) != 0 || pipe(report) != 0)
        return false;
    auto caller = static_cast<pid_t>(syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0));
    if (caller == 0) make_trapped_calls(report[1]);
    auto is_readable = [](int fd) {
        pollfd readable{fd, POLLIN, 0};
        return poll(&readable, 1, kPatienceMs) == 1 && readable.revents == POLLIN;
    };
    auto next_result = [&] {
        long result = -1;
        return is_readable(report[0]) && read(report[0], &result, sizeof result) == sizeof result ? result : -1;
    };
    if (caller < 0) return false;
    auto listener = static_cast<int>(next_result());
    bool is_proven = false;
    for (int trial = 0; trial < kMostTrials && listener >= 0 && !is_proven; trial++) {
        seccomp_notif call{};
        if (!is_readable(listener)) break;
        auto before = switches_of(caller);
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) break;
        seccomp_notif_resp response{.id = call.id, .val = kProbeAnswer, .error = 0, .flags = 0};
        kill(caller, SIGUSR1);
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
        bool has_not_run = before != 0 && switches_of(caller) == before;
        if (next_result() != kProbeAnswer) break;
        is_proven = has_not_run;
    }
    kill(caller, SIGKILL);
    waitpid(caller, nullptr, 0);
    return is_proven;
}

bool probe_notifications() {
    // Without a program the kernel gets as far as the flags, so EFAULT means that it knows them.
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, kProbedFlags, nullptr) == 0 || errno != EFAULT) return false;
    // Distributions carry the fix into older releases, so those are tried.
    if (kernel_is_at_least(6, 18)) return true;
    pid_t prober = fork();
    if (prober == 0) _exit(answer_survives_signal() ? 0 : 1);
    int status = 1;
    return prober > 0 && waitpid(prober, &status, 0) == prober && status == 0;
}

}  // namespace

bool notifications_are_reliable() {
    static const bool are_reliable = probe_notifications();
    return are_reliable;
}

}  // namespace omx
