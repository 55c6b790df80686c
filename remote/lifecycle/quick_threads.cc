// A thread of libc's, made without a stop. To hear of it as of other clones its maker stops once more behind the call, and it
// itself ahead of its first instruction: four switches of the CPU, more than all the rest of its beginning takes. But it
// begins with all signals blocked, and its first calls are answered by us or let through: by the first that we answer it has
// to be traced, and it is much earlier.
#include <sched.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/wait.h>

#include "loader/os/task_status.h"
#include "remote/base/debug.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/guest_stops.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

using namespace std::chrono;

namespace {
// What libraries of threads pass, and hardly anybody who makes threads by hand. His might begin with a call that the filter
// holds for a tracer (clone, execve), and without one that is ENOSYS.
constexpr uint64_t kOfLibraries = CLONE_THREAD | CLONE_SETTLS | CLONE_CHILD_CLEARTID;
constexpr milliseconds kPatience{1};
constexpr unsigned kYields = 32, kRestUs = 20;

// Without a stop the guest would get the node's EAGAIN. The limit counts its user's threads, and we know those of all users.
bool is_near_limit_of_processes(HomePid pid) {
    rlimit limit{};
    struct sysinfo machine{};
    return prlimit(pid.value, RLIMIT_NPROC, nullptr, &limit) < 0 || sysinfo(&machine) < 0 || machine.procs >= limit.rlim_cur / 2;
}
}  // namespace

bool CloneQueue::needs_no_stop(const Thread& caller, const Clone& c) const {
    auto& p = *caller.process;
    constexpr uint64_t seen = CLONE_PIDFD | CLONE_PTRACE | CLONE_UNTRACED;
    if (setup_.uses_stops) return false;                  // each of its trapped calls needs a tracer then
    auto& gates = p.island.gates;
    if (!gates.built.empty() && !gates.makers.contains(caller.at_stop.rip)) return false;          // might begin by a gate
    return (c.flags & kOfLibraries) == kOfLibraries && !(c.flags & seen) && c.blocks_all && !c.rewritten && !p.homing &&
           !p.frozen && !source_.has_next_program(p.pid) &&               // the kernel lets nobody trace who executes a program
           !is_near_limit_of_processes(p.pid);
}

// The caller stands in front of the call.
void CloneQueue::make_without_stop(Thread& caller) {
    if (!std::exchange(caller.clones_unseen, true))
        tracee::request(PTRACE_SETOPTIONS, caller.tid, 0, tracee::kGuestOptions & ~PTRACE_O_TRACECLONE);
    tracee::request(PTRACE_CONT, caller.tid);
    auto until = steady_clock::now() + kPatience;
    for (unsigned looks = 0;; looks++) {
        looks < kYields ? sched_yield() : usleep(kRestUs);        // they may need this CPU, and a yield seldom gives it to a nice guest
        if (tracee::seize_guest(clone_->number)) break;
        int status;
        rusage usage;
        if (wait4(caller.tid.value, &status, __WALL | WNOHANG, &usage) == caller.tid.value)
            return stopped_around_clone(caller, status, usage);
        if (steady_clock::now() > until) {                        // it may have been refused, which nobody tells us
            if (TaskStatus(caller.tid).has_ended()) return;       // clone_lost_caller hears of it
            interrupt(caller);
            until += kPatience;
        }
    }
    thread_is_made(caller);
}

// Before it, in it, or behind it: or it has ended.
void CloneQueue::stopped_around_clone(Thread& caller, int status, const rusage& usage) {
    user_regs_struct regs;
    if (tracee::seize_guest(clone_->number)) {
        thread_is_made(caller);
    } else if (WIFSTOPPED(status) && tracee::registers(caller.tid, regs)) {
        bool in_clone = regs.orig_rax == SYS_clone || regs.orig_rax == SYS_clone3;
        if (in_clone && static_cast<int64_t>(regs.rax) == -abi::kErestartNoIntr) {
            clone_->running = false;                              // it makes it again: request_clone
        } else {
            OMX_DEBUG("{}: clone made no thread", caller.tid.value);
            undo_home_clone();
            clone_.reset();
            clone_over();
        }
    }
    stops_.on_wait(caller.tid, status, usage);
}

void CloneQueue::thread_is_made(Thread& maker) {
    auto c = *std::exchange(clone_, std::nullopt);
    OMX_DEBUG("{}: made thread {}, without a stop", maker.tid.value, c.number.value);
    auto& child = guests_.add_thread(*maker.process, c.number, c.inner_id);
    child.mask = maker.mask, child.mask_at_home = maker.mask_at_home;
    child.made_by = maker.at_stop.rip;
    signals_.catch_up(*maker.process);
    expect_next_thread(maker, c.flags);
    clone_over();
}

}  // namespace omx
