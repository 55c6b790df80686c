#include "supervisor/checkpoints/effects/call_classes.h"

#include <fcntl.h>
#include <linux/prctl.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/remote_memory.h"
#include "supervisor/checkpoints/effects/file_calls.h"

namespace omx {
namespace {

using enum CallClass;

// A mask is restored with the thread. Registering for membarrier only permits more.
// clang-format off
constexpr uint32_t kUnrelated[] = {
    SYS_rt_sigprocmask, SYS_rt_sigpending, SYS_getitimer, SYS_timer_gettime, SYS_timer_getoverrun, SYS_gettimeofday,
    SYS_time, SYS_clock_gettime, SYS_clock_getres, SYS_getrusage, SYS_times, SYS_sysinfo, SYS_uname, SYS_getrlimit,
    SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid, SYS_getresuid, SYS_getresgid, SYS_getgroups, SYS_getppid,
    SYS_getpgrp, SYS_getpgid, SYS_getsid, SYS_capget, SYS_getcwd, SYS_getpriority, SYS_ioprio_get, SYS_sched_getparam,
    SYS_sched_getscheduler, SYS_sched_get_priority_max, SYS_sched_get_priority_min, SYS_sched_rr_get_interval,
    SYS_sched_getaffinity, SYS_sched_getattr, SYS_get_mempolicy, SYS_membarrier, SYS_fadvise64, SYS_readahead,
    SYS_readlink, SYS_readlinkat, SYS_access, SYS_faccessat, SYS_faccessat2};

// An exec that fails has changed nothing, and one that succeeds leaves nothing to roll back.
constexpr uint32_t kRepeatable[] = {
    SYS_stat, SYS_lstat, SYS_fstat, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_fstatfs, SYS_getxattr, SYS_lgetxattr,
    SYS_fgetxattr, SYS_listxattr, SYS_llistxattr, SYS_flistxattr, SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6,
    SYS_pause, SYS_rt_sigsuspend, SYS_clock_nanosleep, SYS_getsockname, SYS_getpeername, SYS_timerfd_gettime,
    SYS_kcmp, SYS_execve, SYS_execveat};

constexpr uint32_t kWithTheirDescriptor[] = {
    SYS_read, SYS_readv, SYS_write, SYS_writev, SYS_recvfrom, SYS_sendto, SYS_wait4, SYS_waitid, SYS_rt_sigtimedwait};

constexpr uint32_t kMakingObjects[] = {
    SYS_pipe, SYS_pipe2, SYS_socket, SYS_socketpair, SYS_eventfd, SYS_eventfd2, SYS_epoll_create, SYS_epoll_create1,
    SYS_timerfd_create, SYS_memfd_create};

constexpr uint32_t kUsingObjects[] = {
    SYS_epoll_ctl, SYS_epoll_wait, SYS_epoll_pwait, SYS_epoll_pwait2, SYS_timerfd_settime, SYS_recvfrom, SYS_shutdown,
    SYS_getsockopt};

// Through inotify, or because a file that is open for writing cannot be executed.
constexpr uint32_t kNoticingOpenFiles[] = {
    SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6, SYS_epoll_wait, SYS_epoll_pwait, SYS_epoll_pwait2, SYS_execve,
    SYS_execveat};
// clang-format on

CallClass of_fcntl(uint32_t command) {
    switch (command) {
        case F_GETFD:
        case F_GETFL:
        case F_GETLK:
        case F_OFD_GETLK:
        case F_GETPIPE_SZ:
        case F_GET_SEALS:
            return unrelated;
        case F_DUPFD:
        case F_DUPFD_CLOEXEC:
            return duplicates;
        case F_SETFD:
            return sets_descriptor_flag;
        case F_SETFL:
            return sets_file_flags;
        case F_SETPIPE_SZ:
        case F_ADD_SEALS:
            return uses_object;
        default:
            return barrier;
    }
}

CallClass of_ioctl(const CallArgs& args) {
    const auto effect = effect_of_ioctl(args);
    if (effect == Effect::asks_terminal) return unrelated;
    if (effect == Effect::sets_close_on_exec) return sets_descriptor_flag;
    if (static_cast<uint32_t>(args[1]) == FIONBIO) return sets_file_flags;
    return effect == Effect::counts_input ? repeatable : barrier;
}

CallClass of_remote_access(const CallArgs& args) {
    auto access = remote_memory::Access::of(args);
    if (!access) return barrier;
    auto command = access->futex_operation & FUTEX_CMD_MASK;
    if (access->kind == remote_memory::AccessKind::futex && (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET))
        return waits;
    return access->kind == remote_memory::AccessKind::load ? repeatable : barrier;
}

CallClass of_prctl(uint64_t option) {
    return option == PR_GET_NAME || option == PR_GET_DUMPABLE || option == PR_CAPBSET_READ ? unrelated : barrier;
}

// The other limits also change how omxsup treats the process.
CallClass of_limit(uint64_t resource) {
    const auto which = static_cast<uint32_t>(resource);
    return which == RLIMIT_NOFILE || which == RLIMIT_STACK || which == RLIMIT_CORE ? changes_process : barrier;
}

CallClass by_arguments(uint32_t nr, const CallArgs& args) {
    switch (nr) {
        case SYS_fcntl:
            return of_fcntl(static_cast<uint32_t>(args[1]));
        case SYS_ioctl:
            return of_ioctl(args);
        case SYS_prctl:
            return of_prctl(args[0]);
        case SYS_futex:
            return of_remote_access(args);
        case SYS_mmap:
            return args[3] & MAP_ANONYMOUS ? barrier : reads_at;
        case SYS_clone:
            return args[0] & CLONE_THREAD ? makes_thread : barrier;
        case SYS_rt_sigaction:  // With the last argument, the node reports a handler that has been used up.
            return args[1] || args[5] == 1 ? barrier : unrelated;
        case SYS_prlimit64:
            if (!args[2]) return unrelated;
            return static_cast<pid_t>(args[0]) == 0 ? of_limit(args[1]) : barrier;
        case SYS_setrlimit:
            return of_limit(args[0]);
        case SYS_sendto:
            return args[4] ? barrier : uses_object;
        case SYS_kill:
            return static_cast<int>(args[1]) ? barrier : repeatable;
        default:
            return barrier;
    }
}

}  // namespace

CallClass class_of(uint32_t nr, const CallArgs& args) {
    if (auto transfer = FileTransfer::of(nr, args); transfer && nr != SYS_preadv2 && nr != SYS_pwritev2) {
        if (transfer->writes) return writes;
        return transfer->offset ? reads_at : reads;
    }
    switch (nr) {
        case SYS_lseek:
            return args[1] == 0 && args[2] == SEEK_CUR ? repeatable : seeks;
        case SYS_getdents:
        case SYS_getdents64:
            return seeks;
        case SYS_close:
            return closes;
        case SYS_dup:
        case SYS_dup2:
        case SYS_dup3:
            return duplicates;
        case SYS_fsync:
        case SYS_fdatasync:
        case SYS_sync_file_range:
            return syncs;
        case SYS_connect:
            return connects;
        case SYS_chdir:
        case SYS_fchdir:
        case SYS_umask:
            return changes_process;
        default:
            if (const auto flags = open_flags_of(nr, args))
                return (*flags & O_TMPFILE) == O_TMPFILE ? makes_object : opens;
            if (const auto kind = file_call_of(nr, args); kind > FileCall::opens && kind != FileCall::writes)
                return changes_file;
            if (std::ranges::count(kMakingObjects, nr)) return makes_object;
            if (std::ranges::count(kUsingObjects, nr)) return uses_object;
            if (std::ranges::count(kUnrelated, nr)) return unrelated;
            return std::ranges::count(kRepeatable, nr) ? repeatable : by_arguments(nr, args);
    }
}

bool can_be_carried(uint32_t nr, const CallArgs& args) {
    auto place = place_of(nr, args).place;
    if (nr == SYS_futex || nr == SYS_msync || nr == SYS_unshare || nr == SYS_setns || locks_memory(nr, args))
        return false;
    // The node's half of such a call only repeats what the deputy has done. A timer may be one that the node keeps.
    if (nr == SYS_prctl) return args[0] == PR_SET_NAME;
    if (nr == SYS_timer_create) return false;
    return place == Place::forward || place == Place::cached || nr == SYS_rt_sigaction || nr == SYS_setrlimit ||
           nr == SYS_prlimit64;
}

bool stays_with_its_descriptor(uint32_t nr) { return std::ranges::count(kWithTheirDescriptor, nr) > 0; }

bool may_notice_open_file(uint32_t nr) { return std::ranges::contains(kNoticingOpenFiles, nr); }

bool is_only_checked_at_home(uint32_t nr) {
    return nr == SYS_process_vm_readv || nr == SYS_process_vm_writev || nr == SYS_get_robust_list;
}

}  // namespace omx
