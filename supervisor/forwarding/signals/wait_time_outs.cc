// A wait keeps the end of its relative time-out through migrations. Away, the deputy's call is shortened. At home, the
// thread finishes the wait in a frame (wait_frame.h). Sleeps and futexes are the node's own calls: see
// ThreadState::sleep_ns.
#include "protocol/base/kernel_abi.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/process/blocked_calls/wait_frame.h"

namespace omx {

using namespace std::chrono;

namespace {
bool finish_in_frame(DeputyThread& t, user_regs_struct& regs, GuestMemory& memory, uint64_t nr,
                     steady_clock::time_point began) {
    auto time_out = relative_time_out(t.tid, nr, call_arguments(regs), memory);
    if (!time_out) return false;
    auto& vdsos = t.process->vdsos;
    if (!vdsos) vdsos = vdsos_of(t.tid);
    return enter_wait_frame(regs, memory, vdsos->ours.start, *time_out, began);
}

// When the wait began that a thread at home has been stopped in. A thread in a frame is taken out of it.
std::optional<steady_clock::time_point> start_of_wait(const DeputyThread& t, user_regs_struct& regs,
                                                      GuestMemory& memory, const Waited& waited) {
    if (auto began = leave_wait_frame(regs, memory)) return began;
    if (static_cast<int64_t>(regs.orig_rax) < 0) return std::nullopt;
    if (t.waits_on && is_same_wait(t.tid, regs, *t.waits_on)) return t.waits_on->since;
    auto slept = static_cast<int64_t>(regs.rax) == -EINTR ? waited() : std::nullopt;
    return slept ? std::optional(steady_clock::now() - *slept) : std::nullopt;
}
}  // namespace

void note_wait_before_leaving(DeputyThread& t, user_regs_struct& regs, GuestMemory& memory, const Waited& waited) {
    put_back_in_call(regs, memory);
    auto began = start_of_wait(t, regs, memory, waited);
    if (began)
        t.interrupted_wait.note(is_behind_interrupted_call(regs) ? regs.orig_rax : regs.rax, call_arguments(regs),
                                *began);
}

void shorten_wait_at_home(DeputyThread& t, user_regs_struct& regs) {
    bool in_call = static_cast<int64_t>(regs.orig_rax) >= 0;
    auto nr = in_call ? regs.orig_rax : regs.rax;
    auto began = t.interrupted_wait.take(nr, call_arguments(regs));
    t.interrupted_wait.forget();
    if (!began) return;
    TraceeMemory memory(t.tid);
    if (in_call ? begins_again(-static_cast<int64_t>(regs.rax)) : stands_at_system_call(regs, memory))
        finish_in_frame(t, regs, memory, nr, *began);
}

bool shorten_woken_wait(DeputyThread& t, user_regs_struct& regs, GuestMemory& memory, const Waited& waited) {
    if (static_cast<int64_t>(regs.rax) != -EINTR) return false;
    auto shortened = regs;
    auto began = start_of_wait(t, shortened, memory, waited);
    if (!began || !finish_in_frame(t, shortened, memory, shortened.orig_rax, *began)) return false;
    regs = shortened;
    regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartNoHand});
    return true;
}

// The deputy is about to make a call that began at `since`, before an interruption.
void SignalRouter::shorten_restarted_call(Thread& t) {
    if (!t.call.active()) return;
    auto& active = *t.call.active();
    auto& call = active.call;
    if (auto argument = timespec_argument(call.nr)) return shorten(t, call.deputy[*argument]);
    auto time_out = socket_time_out(t.tid, call.nr, call.guest);
    if (!time_out) return;
    t.call.note_deadline(active.since + time_out->length);
    socket_waits_look_.ring_in(milliseconds(1));
}

}  // namespace omx
