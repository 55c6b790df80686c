#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/remote_memory.h"
#include "protocol/syscalls/row_words.h"
#include <algorithm>
#include <fcntl.h>
#include <linux/mempolicy.h>
#include <linux/sched.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>

namespace omx {

namespace {

constexpr Placement forward{Place::forward, {}};

Placement place_zerocopy(uint64_t flags) {
    if (!(flags & MSG_ZEROCOPY)) return forward;
    return {Place::home, "the guest's own pages would have to be sent after the call has returned"};
}

constexpr Placement home_for_namespace{Place::home, kOwnNumbers};

}  // namespace

Placement place_mmap(const CallArgs& args) {
    uint64_t flags = args[3];
    if ((flags & MAP_ANONYMOUS) && (flags & MAP_HUGETLB))
        return {Place::life, "home tries: if it has huge pages, the guest comes home for them"};
    if (locks_memory(SYS_mmap, args)) return {Place::life, words::locking};
    if (flags & MAP_ANONYMOUS) return {Place::local, {}};
    if (flags & MAP_LOCKED) return {Place::home, "only home knows how much of a file it may lock"};
    // Shared ones too: home tries first, so that what is refused natively is refused; what it can't let away, it says.
    return {Place::life, "home opens the way to the file's content, the node maps it"};
}

bool locks_memory(uint32_t nr, const CallArgs& args) {
    constexpr uint64_t kKind = MAP_ANONYMOUS | MAP_LOCKED | MAP_HUGETLB;
    switch (nr) {
    case SYS_mlock: case SYS_mlock2: case SYS_mlockall: return true;
    case SYS_mmap: return (args[3] & kKind) == (MAP_ANONYMOUS | MAP_LOCKED);
    default: return false;
    }
}

bool has_two_halves(uint32_t nr, const CallArgs& args) {
    auto place = place_of(nr, args).place;
    bool sets_limit = nr == SYS_setrlimit || (nr == SYS_prlimit64 && args[2]);       // the worker sets the guest's afterwards
    return sets_limit || nr == SYS_mmap || nr == SYS_rt_sigpending || place == Place::both || place == Place::life;
}

bool only_waits(uint32_t nr, const CallArgs& args, const std::function<bool(uint64_t)>& takes_time) {
    auto [kind, at, error] = row_of(nr).time_out;
    if (kind == TimeOutArg::milliseconds) return static_cast<int32_t>(args[at]) != 0;
    if (kind != TimeOutArg::none && !error) return args[at] == 0 || takes_time(args[at]);
    switch (nr) {
        case SYS_pause: return true;
        // Where what is left of it is to be written elsewhere, it must have begun.
        case SYS_nanosleep: return (!args[1] || args[1] == args[0]) && takes_time(args[0]);
        case SYS_clock_nanosleep:
            return (args[1] & TIMER_ABSTIME || !args[3] || args[3] == args[2]) && takes_time(args[2]);
        default: return false;
    }
}

bool waits_for_lock(uint32_t nr, const CallArgs& args) {
    auto what = static_cast<int>(args[1]);
    if (nr == SYS_flock) return !(what & (LOCK_NB | LOCK_UN));
    return nr == SYS_fcntl && (what == F_SETLKW || what == F_OFD_SETLKW);
}

bool waits_for_children(uint32_t nr, const CallArgs& args) {
    return (nr == SYS_wait4 || nr == SYS_waitid) && !(args[nr == SYS_wait4 ? 2 : 3] & WNOHANG);
}

bool waits_for_child(uint32_t nr, const CallArgs& args, const siginfo_t& told) {
    if (told.si_signo != SIGCHLD || told.si_code <= 0 || (nr != SYS_wait4 && nr != SYS_waitid)) return false;
    bool by_type = nr == SYS_waitid;
    auto options = static_cast<int>(args[by_type ? 3 : 2]);
    if (told.si_code == CLD_CONTINUED ? !(options & WCONTINUED)
        : told.si_code == CLD_STOPPED || told.si_code == CLD_TRAPPED ? !(options & WSTOPPED)
                                                                     : by_type && !(options & WEXITED))
        return false;
    auto who = static_cast<int32_t>(args[by_type ? 1 : 0]);
    bool one = by_type ? static_cast<uint32_t>(args[0]) == P_PID : who > 0;
    return !one || who == told.si_pid;
}

Placement place_clone(const CallArgs& args) {
    // CLONE_NEWTIME lies within the exit signal's byte of clone: there it isn't a flag.
    constexpr uint64_t kThread = CLONE_VM | CLONE_SIGHAND | CLONE_THREAD | CLONE_FILES | CLONE_FS;
    constexpr uint64_t kHarmless = CSIGNAL | CLONE_SETTLS | CLONE_PARENT_SETTID | CLONE_CHILD_SETTID
                                   | CLONE_CHILD_CLEARTID | CLONE_DETACHED | CLONE_UNTRACED | CLONE_CLEAR_SIGHAND;
    constexpr uint64_t kOfProcesses = CLONE_VM | CLONE_VFORK | CLONE_FS | CLONE_FILES | CLONE_PARENT | CLONE_SYSVSEM
                                      | CLONE_IO | CLONE_SIGHAND | CLONE_PIDFD | kNamespacesOfHome;
    constexpr Placement life{Place::life, "deputy and guest get a new thread or child each, with one number"};
    uint64_t flags = args[0] & ~kHarmless;
    if (flags & CLONE_NEWPID) return home_for_namespace;
    if ((flags & CLONE_THREAD) && !(flags & CLONE_SIGHAND)) return life;       // home's kernel refuses it
    if (flags & CLONE_THREAD) {
        if ((flags & kThread) != kThread) return {Place::home, "a thread with files or a working directory of its own"};
        if (flags & ~(kThread | CLONE_SYSVSEM)) return {Place::home, "an unusual kind of thread (clone flags)"};
        return life;
    }
    // Two processes in one memory could never be told apart again: a call that only home can make would tear them. In a vfork
    // one of them stands still.
    if ((flags & CLONE_VM) && !(flags & CLONE_VFORK)) return {Place::home, "a child that runs in its parent's memory"};
    if ((flags & CLONE_VM) && (flags & CLONE_SIGHAND))       // without CLONE_VM home's kernel refuses it
        return {Place::home, "a child that shares its parent's signal handlers"};
    if (flags & ~kOfProcesses) return {Place::home, "an unusual kind of child (clone flags)"};
    return life;
}

Placement place_unshare(const CallArgs& args) {
    if (args[0] & CLONE_VFORK) return forward;               // only a clone can: refused, whatever else is asked for
    // The rest is the deputy's own affair: files, working directory, semaphore adjustments, other namespaces.
    return args[0] & kNamespacesOfTheNode ? home_for_namespace : forward;
}

// Without flags its descriptor says of what kind the namespace is: home looks (syscall_server.cc).
Placement place_setns(const CallArgs& args) {
    return args[1] & kNamespacesOfTheNode ? home_for_namespace : forward;
}

Placement place_futex(const CallArgs& args) {
    auto access = remote_memory::Access::of(args);
    if (!access) return {Place::local, {}};
    return {access->may_wait() ? Place::forward : Place::life, "the memory has stayed at home"};
}

Placement place_membarrier(const CallArgs& args) {
    if (!(args[0] & kBarrierRegistrations)) return {Place::local, {}};
    return {Place::both, "home remembers it over every move"};
}

Placement place_personality(const CallArgs& args) {
    if (static_cast<uint32_t>(args[0]) == 0xffffffff) return forward;      // only asks
    return {Place::both, "it changes how memory is laid out on the node, too"};
}

Placement place_itimer(const CallArgs& args) {
    switch (static_cast<uint32_t>(args[0])) {
    case ITIMER_VIRTUAL: case ITIMER_PROF: return {Place::cached, words::cpu_timers};
    default: return forward;
    }
}

Placement place_clock_gettime(const CallArgs& args) {
    auto clock = static_cast<int32_t>(args[0]);
    if (clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID)
        return {Place::cached, words::cpu_time};
    switch (clock) {
    case CLOCK_MONOTONIC: case CLOCK_MONOTONIC_COARSE: case CLOCK_BOOTTIME: case CLOCK_BOOTTIME_ALARM:
        return {Place::local, {}};
    case CLOCK_REALTIME: case CLOCK_REALTIME_COARSE: case CLOCK_REALTIME_ALARM: case CLOCK_TAI:
    case CLOCK_MONOTONIC_RAW:
        return {Place::cached, words::told_clock};
    // Negative numbers: the CPU clocks of a pid, or the clock of a device behind a descriptor.
    default: return forward;
    }
}

Placement place_clock_nanosleep(const CallArgs& args) {
    constexpr Placement home{Place::forward, words::homes_moment};
    switch (static_cast<int32_t>(args[0])) {
    case CLOCK_REALTIME_ALARM: case CLOCK_BOOTTIME_ALARM: return home;       // which wake the machine
    case CLOCK_REALTIME: case CLOCK_TAI: if (args[1] & TIMER_ABSTIME) return home; break;
    default: break;
    }
    return {Place::local, {}};
}

Placement place_clock_getres(const CallArgs& args) {
    if (static_cast<int32_t>(args[0]) < 0) return forward;      // EINVAL unless home has that process
    return {Place::local, {}};
}

// Of a setting that both ends have: whoever only asks needn't ask home.
Placement place_if_set(const CallArgs& args) { return {args[1] ? Place::both : Place::local, {}}; }

Placement place_get_robust_list(const CallArgs& args) {
    if (static_cast<uint32_t>(args[0]) == 0) return {Place::local, {}};
    return {Place::memory_of, "the list of another thread is where that thread runs"};
}

Placement place_get_mempolicy(const CallArgs& args) {
    if (args[4] & MPOL_F_ADDR) return {Place::memory_of, words::named_nodes};
    return forward;
}

Placement place_mbind(const CallArgs& args) {
    bool valid = !(args[5] & ~uint64_t{MPOL_MF_VALID});           // what isn't, everybody is refused
    if (valid && (args[5] & MPOL_MF_MOVE_ALL)) return {Place::home, "that takes a privilege, which guests have at home only"};
    return {Place::memory_of, words::named_nodes};
}

Placement place_sendto(const CallArgs& args) { return place_zerocopy(args[3]); }
Placement place_sendmsg(const CallArgs& args) { return place_zerocopy(args[2]); }
Placement place_sendmmsg(const CallArgs& args) { return place_zerocopy(args[3]); }

Placement place_xattr_args(const CallArgs& args) {
    if (args[5] > 16) return {Place::home, "a version of its struct that omxsup does not know"};
    return forward;
}

std::optional<FileTransfer> FileTransfer::of(uint64_t nr, const CallArgs& args) {
    const Row& row = row_of(nr);
    if (!row.transfers) return std::nullopt;
    bool has_flags = row.args[5].show != Show::none;
    bool has_offset = row.args[3].show != Show::none && !(has_flags && args[3] == ~uint64_t{0});
    return FileTransfer{.writes = row.args[1].direction == Direction::in, .has_vectors = row.args[1].shape == Shape::iovec,
                        .offset = has_offset ? std::optional(args[3]) : std::nullopt, .flags = has_flags ? args[5] : 0};
}

uint64_t message_flags_of(uint64_t nr, const CallArgs& args) {
    const auto& shown = row_of(nr).args;
    auto flags = std::ranges::find(shown, Show::message_flags, &Arg::show);
    return flags == shown.end() ? 0 : args[static_cast<size_t>(flags - shown.begin())];
}

}  // namespace omx
