// Probes of the calls on processes, signals, clocks and the machine.
#pragma once
#include <linux/capability.h>
#include <linux/keyctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/timex.h>
#include <sys/wait.h>

#include <csignal>

#include "tests/call_table/call_numbers.h"
#include "tests/call_table/fixtures.h"

namespace omx::test {

inline pid_t idle_child(Attempt& t) {
    const pid_t child = fork();
    if (child == 0)
        for (;;) pause();
    t.varying();
    t.cleans_up_with([child] {
        if (waitpid(child, nullptr, WNOHANG) != 0) return;
        kill(child, SIGKILL);
        waitpid(child, nullptr, 0);
    });
    return child;
}

inline pid_t awaited_child(Attempt& t) {
    const pid_t child = idle_child(t);
    t.waits_for([child] { kill(child, SIGKILL); });
    return child;
}

inline void fills_three_ids(Attempt& t) { t.call(t.out(4), t.out(4), t.out(4)); }

template <unsigned version>
void asks_for_capabilities(Attempt& t) {
    if (version == 0) t.expecting(EINVAL);
    t.call(t.in(__user_cap_header_struct{.version = version, .pid = 0}), t.out<__user_cap_data_struct>(2));
}

inline int timer(Attempt& t) {
    int id = -1;
    syscall(SYS_timer_create, CLOCK_MONOTONIC, nullptr, &id);
    t.cleans_up_with([id] { syscall(SYS_timer_delete, id); });
    return id;
}

template <int clock, int error>
void creates_timer(Attempt& t) {
    auto* id = t.out<int>();
    t.cleans_up_with([id] { syscall(SYS_timer_delete, *id); });
    t.varying().expecting(error);
    t.call(clock, 0, id);
}

inline timex* clock_query(Attempt& t) {
    auto* query = t.out<timex>();
    query->modes = 0;
    t.varying();
    return query;
}

template <int operation, size_t room>
void asks_about_key(Attempt& t) {
    const long key = syscall(SYS_add_key, "user", "probe", kData.data(), kData.size(), KEY_SPEC_PROCESS_KEYRING);
    t.call(operation, key, t.out(256), room);
}

// Reading the kernel's log needs a privilege, or finds no message that fits.
template <int action>
void reads_log(Attempt& t) {
    t.call(action, t.out(kRoom), 1);
}

inline constexpr Probe process_probes[] = {
    {SYS_wait4, "", [](Attempt& t) { t.call(awaited_child(t), t.out(4), 0, t.out<rusage>()); }},
    {SYS_wait4, "WNOHANG", [](Attempt& t) { t.call(idle_child(t), t.out(4), WNOHANG, t.out<rusage>()); }},
    {SYS_waitid, "", [](Attempt& t) { t.call(P_PID, awaited_child(t), t.out<siginfo_t>(), WEXITED, t.out<rusage>()); }},
    {SYS_waitid, "WNOHANG",
     [](Attempt& t) { t.call(P_PID, idle_child(t), t.out<siginfo_t>(), WEXITED | WNOHANG, t.out<rusage>()); }},
    {SYS_getgroups, "", [](Attempt& t) { t.call(1000, t.out<gid_t>(1000)); }},
    {SYS_getresuid, "", fills_three_ids},
    {SYS_getresgid, "", fills_three_ids},
    {SYS_capget, "", asks_for_capabilities<_LINUX_CAPABILITY_VERSION_3>},
    {SYS_capget, "version 1", asks_for_capabilities<_LINUX_CAPABILITY_VERSION_1>},
    {SYS_capset, "an unknown version", asks_for_capabilities<0>},
    {SYS_kcmp, "", [](Attempt& t) { t.expecting(EBADF).call(getpid(), getpid(), 7, 999, t.out(12)); }},
    {SYS_prctl, "PR_GET_NAME", [](Attempt& t) { t.call(PR_GET_NAME, t.out(kRoom)); }},
    {SYS_prctl, "PR_GET_AUXV", [](Attempt& t) { t.varying().call(0x41555856, t.out(kRoom), 20, 0, 0); }},
    {SYS_arch_prctl, "ARCH_GET_XCOMP_SUPP", fills_last<16, 0x1021>},
    {SYS_seccomp, "SECCOMP_GET_NOTIF_SIZES", fills_last<8, 3, 0>},
    {kLandlockAddRule, "", [](Attempt& t) { t.expecting(EBADF).call(-1, 1, t.out(12), 0); }},
    {SYS_getrlimit, "", fills_last<16, int{RLIMIT_CORE}>},
    {SYS_prlimit64, "", fills_last<16, 0, int{RLIMIT_CORE}, 0>},
    {SYS_getrusage, "", fills_last<sizeof(rusage), int{RUSAGE_SELF}>},
    {SYS_times, "", fills_last<32>},
    {SYS_sched_getparam, "", fills_last<8, 0>},
    {SYS_sched_rr_get_interval, "", fills_last<16, 0>},
    {SYS_sched_getaffinity, "", fills_last<1024, 0, 1024>},
    {SYS_sched_getattr, "", [](Attempt& t) { t.varying().call(0, t.out(128), 48, 0); }},
    {SYS_sched_setattr, "an unknown size",
     [](Attempt& t) { t.expecting(E2BIG).call(0, t.in(std::array<uint32_t, 12>{1}), 0); }},
    {SYS_get_mempolicy, "", [](Attempt& t) { t.call(t.out(4), t.out(256), 1025, 0, 0); }},
    {SYS_rt_sigaction, "",
     [](Attempt& t) { t.varying().call(SIGURG, t.in(std::array<uint64_t, 4>{}), t.out(kRoom), 8); }},
    {SYS_rt_sigprocmask, "", [](Attempt& t) { t.call(SIG_BLOCK, t.in(uint64_t{0}), t.out(kRoom), 8); }},
    {SYS_rt_sigpending, "", [](Attempt& t) { t.varying().call(t.out(kRoom), 4); }},
    {SYS_rt_sigtimedwait, "",
     [](Attempt& t) {
         static constexpr uint64_t kWanted = uint64_t{1} << (SIGUSR2 - 1);
         t.waits_for([caller = pthread_self()] { pthread_kill(caller, SIGUSR2); });
         t.varying().call(t.in(kWanted), t.out<siginfo_t>(), 0, 8);
     }},
    {SYS_getitimer, "", fills_last<32, int{ITIMER_REAL}>},
    {SYS_getitimer, "of CPU time", fills_last<32, int{ITIMER_PROF}>},
    {SYS_setitimer, "", [](Attempt& t) { t.call(ITIMER_REAL, t.in(itimerval{}), t.out(kRoom)); }},
    {SYS_timer_create, "", creates_timer<CLOCK_MONOTONIC, 0>},
    {SYS_timer_create, "without the right to wake the machine", creates_timer<CLOCK_BOOTTIME_ALARM, EPERM>},
    {SYS_timer_settime, "", [](Attempt& t) { t.call(timer(t), 0, t.in(itimerspec{}), t.out(kRoom)); }},
    {SYS_timer_gettime, "", [](Attempt& t) { t.call(timer(t), t.out(kRoom)); }},
    {SYS_timerfd_settime, "",
     [](Attempt& t) { t.call(timerfd_create(CLOCK_MONOTONIC, 0), 0, t.in(itimerspec{}), t.out(kRoom)); }},
    {SYS_timerfd_gettime, "", [](Attempt& t) { t.call(timerfd_create(CLOCK_MONOTONIC, 0), t.out(kRoom)); }},
    {SYS_gettimeofday, "", [](Attempt& t) { t.varying().call(t.out(16), t.out(8)); }},
    {SYS_time, "", fills_last<8>},
    {SYS_clock_gettime, "", fills_last<16, CLOCK_REALTIME>},
    {SYS_clock_gettime, "of CPU time", fills_last<16, CLOCK_PROCESS_CPUTIME_ID>},
    {SYS_clock_getres, "of a process's clock", fills_last<16, -6>},
    {SYS_clock_nanosleep, "",
     [](Attempt& t) { t.call(CLOCK_REALTIME, TIMER_ABSTIME, t.in(timespec{1, 0}), t.out(16)); }},
    {SYS_adjtimex, "", [](Attempt& t) { t.call(clock_query(t)); }},
    {SYS_clock_adjtime, "", [](Attempt& t) { t.call(CLOCK_REALTIME, clock_query(t)); }},
    {SYS_uname, "", fills_last<390>},
    {SYS_sysinfo, "", fills_last<112>},
    {SYS_syslog, "SYSLOG_ACTION_READ", reads_log<2>},
    {SYS_syslog, "SYSLOG_ACTION_READ_ALL", reads_log<3>},
    {SYS_syslog, "SYSLOG_ACTION_READ_CLEAR", reads_log<4>},
    {SYS_keyctl, "KEYCTL_DESCRIBE", asks_about_key<KEYCTL_DESCRIBE, 256>},
    {SYS_keyctl, "KEYCTL_READ", asks_about_key<KEYCTL_READ, 256>},
    {SYS_keyctl, "KEYCTL_READ without room", asks_about_key<KEYCTL_READ, 4>},
    {SYS_keyctl, "KEYCTL_GET_SECURITY", asks_about_key<KEYCTL_GET_SECURITY, 256>},
    {SYS_keyctl, "KEYCTL_CAPABILITIES", [](Attempt& t) { t.call(KEYCTL_CAPABILITIES, t.out(kRoom), 20); }},
    {kLsmGetSelfAttr, "", [](Attempt& t) { t.call(100, t.out(1024), room_of(t, 1024), 0); }},
    {kLsmListModules, "", [](Attempt& t) { t.call(t.out(256), room_of(t, 256), 0); }},
    {kLsmListModules, "without room", [](Attempt& t) { t.expecting(E2BIG).call(t.out(256), room_of(t, 1), 0); }},
};

}  // namespace omx::test
