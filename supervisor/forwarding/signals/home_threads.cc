#include "supervisor/forwarding/signals/home_threads.h"

#include "loader/image/thread_state.h"
#include "loader/tracing/tracee.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {

// A non-dumpable program is watched until its first call, and the child of a vfork until it executes.
void go_on_at_home(const DeputyProcess& p, HomeTid tid, int signal) {
    auto t = p.threads.find(tid);
    bool known = t != p.threads.end();
    bool is_spared = p.tripwires && p.tripwires->spares(tid) && !p.watch.needs_every_call();
    bool reads_time = known && t->second->call.is_at_home() && p.is_watched() && !is_spared;
    if (p.fresh || p.borrowed || reads_time || (known && t->second->long_write))
        tracee::resume_to_syscall_stop(tid, signal);
    else
        tracee::resume(tid, signal);
}

// A call that the stop has interrupted goes on.
void wait_on_at_home(DeputyThread& t) {
    user_regs_struct regs;
    if (!t.call.is_at_home() || !tracee::registers(t.tid, regs)) return;
    auto waited = [&] { return slept(t); };
    bool in_call = static_cast<int64_t>(regs.orig_rax) >= 0;  // else it may stand in front of that one still
    TraceeMemory memory(t.tid);
    if (in_call) {
        auto stood = regs;
        put_back_in_call(stood, memory);
        t.interrupted_at = {stood.rip, stood.rax, stood.orig_rax};
    }
    if (writes_on_at_home(t, regs)) return;
    note_futex_wait(regs, memory, waited, t.sleeps_here);
    if (shorten_woken_wait(t, regs, memory, waited) || go_on_waiting(t.tid, regs, memory, waited, t.waits_on))
        tracee::set_registers(t.tid, regs);
}

// Of the call that it was in when it was told to stop.
std::optional<std::chrono::nanoseconds> slept(const DeputyThread& t) {
    if (!t.asleep || !was_still_asleep(t.tid, *t.asleep)) return std::nullopt;
    return t.asleep->since;
}

}  // namespace omx
