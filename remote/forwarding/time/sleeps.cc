// Relative sleeps, which this node's kernel does: what is left of one goes home with who is in it.
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/thread_state.h"
#include "loader/tracing/asleep.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/process/records/homing.h"

namespace omx {

using namespace std::chrono;

// How long it will be is in the registers' struct now; when it began is known to the kernel alone later on.
void note_sleep(GuestThread& t, uint32_t nr, const CallArgs& args) {
    bool of_clock = nr == SYS_clock_nanosleep;
    t.process->memory.through(t.tid);
    t.sleep.reset();
    auto length = read_time_out(t.process->memory, args[of_clock ? 2 : 0], kEndlessSleep);
    if (!length) return;
    auto clock = static_cast<int32_t>(args[0]);
    if (of_clock && (clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID)) return;
    t.sleep = {t.call_site, args, steady_clock::now() + *length, args[of_clock ? 3 : 1]};
}

// Futex waits are not trapped, so the scheduler is asked when this one began, just before its thread is stopped.
void note_futex_wait(GuestThread& t) {
    if (t.lent_moment || t.call.is_at_rest()) return;
    auto call = t.call.is_pending() ? BlockedCall{} : blocked_call(t.tid);
    // A checkpoint has interrupted this wait before, and its end has been known since.
    if (t.sleep && call.nr == SYS_restart_syscall && call.site == t.sleep->site && call.args == t.sleep->args)
        return t.sleep->seen.reset();
    if (t.sleep && t.sleep->is_futex) t.sleep.reset();
    if (!is_relative_futex_wait(static_cast<uint64_t>(call.nr), call.args)) return;
    auto seen = time_asleep(t.tid);
    note_sleep(t, SYS_nanosleep, {call.args[3]});
    if (!t.sleep) return;
    auto until = t.sleep->until - (seen ? seen->since : nanoseconds(0));
    t.sleep = {.site = call.site, .args = call.args, .until = until, .is_futex = true, .seen = seen};
}

void rest_of_sleep(const GuestThread& t, ThreadState& s) {
    auto& r = s.regs;
    bool same = t.sleep && r.rip == t.sleep->site &&
                call_arguments(r) == t.sleep->args;
    if (!same || (t.sleep->seen && !was_still_asleep(t.tid, *t.sleep->seen))) return;
    auto left = duration_cast<nanoseconds>(t.sleep->until - t.process->homing->since).count();
    s.sleep_ns = static_cast<uint64_t>(std::max<int64_t>(left, 1));
    s.sleep_rest = t.sleep->rest;
}

}  // namespace omx
