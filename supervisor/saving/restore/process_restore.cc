#include "supervisor/saving/restore/process_restore.h"

#include <asm/prctl.h>
#include <fcntl.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/region_calls.h"
#include "loader/image/thread_state.h"
#include "loader/os/scheduling.h"
#include "loader/tracing/thread_steps.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/masks.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"

namespace omx {
namespace {

// Before Linux 6.15 a process cannot choose a timer's id, but gets them in order.
void restore_timers(CallInjector& calls, const SavedProcess& saved) {
    constexpr int kRestoreTimerIds = 77;
    constexpr size_t kEventAt = 64;
    bool chooses_ids = !saved.timers.empty() && calls.call(SYS_prctl, kRestoreTimerIds, 1) == 0;
    for (const auto& timer : saved.timers) {
        sigevent event{};
        std::memcpy(&event.sigev_value, &timer.value, sizeof timer.value);
        event.sigev_signo = timer.signal, event.sigev_notify = timer.notify, event._sigev_un._tid = timer.thread;
        for (int32_t id = -1; id < timer.id && calls.status();) {
            calls.require("making a timer", SYS_timer_create, timer.clock, calls.put(event, kEventAt),
                          calls.put(timer.id));
            if (id = calls.get<int32_t>(); id != timer.id) calls.call(SYS_timer_delete, id);
        }
        calls.require("setting a timer", SYS_timer_settime, timer.id, 0, calls.put(timer.setting));
    }
    if (chooses_ids) calls.call(SYS_prctl, kRestoreTimerIds, 0);
    for (size_t which = 0; which < saved.interval_timers.size(); which++)
        calls.require("setting a timer", SYS_setitimer, which, calls.put(saved.interval_timers.at(which)));
}

// What this machine does not allow is left as `omxsup restore` has it.
void restore_scheduling(const ThreadState& state, const SavedThread& saved, const SavedMachine& machine) {
    constexpr int kPriorityOfThread = 1;
    const auto& wanted = state.scheduling;
    pid_t tid = state.tid.value;
    sched_param priority{static_cast<int>(wanted.priority)};
    syscall(SYS_sched_setscheduler, tid, wanted.policy | (wanted.reset_on_fork ? SCHED_RESET_ON_FORK : 0), &priority);
    if (wanted.nice > getpriority(PRIO_PROCESS, 0)) setpriority(PRIO_PROCESS, static_cast<id_t>(tid), wanted.nice);
    syscall(SYS_ioprio_set, kPriorityOfThread, tid, saved.io_priority);
    static const auto allowed = allowed_cpus();
    if (wanted.cpus.size() < machine.cpus && allowed.contains_all(wanted.cpus))
        syscall(SYS_sched_setaffinity, tid, wanted.cpus.words().size() * sizeof(uint64_t), wanted.cpus.words().data());
}

void restore_thread(CallInjector& thread, const Image& image, const ThreadState& state, const SavedThread& saved) {
    thread.call_all(restoring_thread(state, thread.put(alternate_stack_of(state))));
    thread.call(SYS_prctl, PR_SET_NAME, thread.put(saved.name));
    thread.call(SYS_prctl, PR_SET_TIMERSLACK, saved.timer_slack_ns);
    thread.call(SYS_prctl, PR_SET_PDEATHSIG, saved.death_signal);
    if (saved.has_no_new_privileges) thread.call(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1);
    const auto pid = static_cast<uint64_t>(image.pid.value), own = static_cast<uint64_t>(state.tid.value);
    for (const auto& [tid, info] : image.pending) {
        if (bit(info.si_signo) & kNeverBlocked) continue;
        if (tid == state.tid) thread.call_all({queueing_for_thread(pid, own, info.si_signo, thread.put(info))});
        if (tid == HomeTid() && own == pid)
            thread.call_all({queueing_for_process(own, info.si_signo, thread.put(info))});
    }
}

void restore_sleep(CallInjector& thread, ThreadState& state, std::vector<LeftAsleep>& asleep) {
    constexpr uint64_t kSecond = 1'000'000'000;
    const timespec left{static_cast<time_t>(state.sleep_ns / kSecond), static_cast<long>(state.sleep_ns % kSecond)};
    const std::chrono::nanoseconds now = std::chrono::steady_clock::now().time_since_epoch();
    const LeftAsleep sleep{state.tid, state.regs.rsp, state.regs.rip, state.regs.orig_rax,
                           static_cast<uint64_t>(now.count()) + state.sleep_ns};
    if (resume_sleep(thread, state, thread.put(left))) asleep.push_back(sleep);
}

// A hard limit that is lower here stays.
void restore_limits(const SavedProcess& saved) {
    for (size_t i = 0; i < saved.limits.size(); i++) {
        rlimit here{}, wanted = saved.limits.at(i);
        syscall(SYS_prlimit64, 0, i, nullptr, &here);
        if (syscall(SYS_prlimit64, saved.pid, i, &wanted, nullptr) == 0) continue;
        wanted = {std::min(wanted.rlim_cur, here.rlim_max), std::min(wanted.rlim_max, here.rlim_max)};
        syscall(SYS_prlimit64, saved.pid, i, &wanted, nullptr);
    }
}

}  // namespace

Status restore_threads(BlankProcess& process) {
    constexpr uint64_t kThread = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM;
    for (const auto& thread : std::span(process.image->threads).subspan(1))
        OMX_TRY(process.clone(thread.tid.value, kThread));
    return {};
}

Status restore_descriptors(BlankProcess& process, ReopenedFiles& files) {
    auto& calls = process.calls;
    const auto& descriptors = process.saved->descriptors;
    int init = 0;
    for (const auto& descriptor : descriptors) init += descriptor.number == init;
    auto put_at = [&](int64_t fd, int number, bool closes_on_exec) {
        if (fd != number) calls.require("placing a descriptor", SYS_dup2, fd, number), calls.call(SYS_close, fd);
        calls.require("placing a descriptor", SYS_fcntl, number, F_SETFD, closes_on_exec ? FD_CLOEXEC : 0);
    };
    put_at(calls.require("reaching its init", SYS_pidfd_open, 1), init, true);
    UniqueFd directory(open(process.saved->directory.text().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    auto copy = calls.require("opening its directory", SYS_pidfd_getfd, init, directory.get());
    calls.require("entering its directory", SYS_fchdir, copy), calls.call(SYS_close, copy);
    for (const auto& descriptor : descriptors) {
        auto fd = files.open_file(descriptor.file);
        if (!fd) return fail(fmt::format("descriptor {}: {}", descriptor.number, fd.error().what));
        put_at(calls.require("taking a descriptor", SYS_pidfd_getfd, init, *fd), descriptor.number,
               descriptor.closes_on_exec);
    }
    calls.call(SYS_close, init);
    // Any close of a file would release its locks.
    for (const auto& descriptor : descriptors) {
        for (const auto& lock : descriptor.locks)
            calls.require(fmt::format("another process has a lock on the file of descriptor {}", descriptor.number),
                          SYS_fcntl, descriptor.number, F_SETLK, calls.put(as_record_lock(lock)));
        for (auto [number, events, data] : descriptor.watched)
            calls.require(
                fmt::format("descriptor {} was in an epoll, so it must be a pipe or a terminal again", number),
                SYS_epoll_ctl, descriptor.number, EPOLL_CTL_ADD, number, calls.put(epoll_event{events, {.u64 = data}}));
    }
    return calls.status();
}

Status finish_process(BlankProcess& process, const SavedMachine& machine, const CapabilitySets& capabilities,
                      ParkedJob& parked) {
    constexpr int kRequestRegisters = 0x1023, kTileData = 18;
    constexpr size_t kSetsAt = 64;
    auto& calls = process.calls;
    const auto& saved = *process.saved;
    auto threads = process.image->threads;
    // The ends of helpers and zombies have sent these.
    while (calls.call(SYS_rt_sigtimedwait, calls.put(bit(SIGCHLD)), 0, calls.put(timespec(), kSetsAt),
                      sizeof(uint64_t)) > 0) {
    }
    calls.call(SYS_umask, saved.umask);
    calls.call(SYS_prctl, PR_SET_CHILD_SUBREAPER, saved.is_subreaper);
    calls.call(SYS_prctl, PR_SET_THP_DISABLE, saved.huge_page_flags & 1, saved.huge_page_flags & ~1U);
    if (saved.permitted_registers >> kTileData & 1)
        calls.require("asking for AMX", SYS_arch_prctl, kRequestRegisters, kTileData);
    restore_timers(calls, saved);
    for (size_t i = 0; i < threads.size(); i++) {
        auto thread = calls.for_thread(threads[i].tid);
        __user_cap_header_struct version{_LINUX_CAPABILITY_VERSION_3, 0};
        restore_scheduling(threads[i], saved.threads[i], machine);
        thread.require("dropping capabilities", SYS_capset, thread.put(version), thread.put(capabilities, kSetsAt));
        restore_thread(thread, *process.image, threads[i], saved.threads[i]);
        put_back_in_interrupted_call(threads[i]);
        if (threads[i].sleep_ns) restore_sleep(thread, threads[i], parked.asleep);
        OMX_TRY(thread.status());
    }
    calls.require("unmapping a page", SYS_munmap, process.scratch.start, process.scratch.end - process.scratch.start);
    calls.call_all(locking_future_memory(*process.image));
    restore_limits(saved);
    OMX_TRY(calls.status());
    for (const auto& state : threads) {
        if (!blank_runner().stop_where_calls_restart(state.tid) || !write_thread(state.tid, state))
            return fail("its registers cannot be set");
        park(std::span(&parked.threads.emplace_back(state.tid, tracee::syscall_instruction_at(process.vdso)), 1));
        tracee::detach(state.tid);
    }
    return {};
}

}  // namespace omx
