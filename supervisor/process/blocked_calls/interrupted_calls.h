// Threads that stand at the end of a system call which nobody but their tracer has interrupted.
#pragma once
#include <chrono>
#include <functional>
#include <optional>

#include "loader/os/call_registers.h"
#include "loader/tracing/asleep.h"
#include "loader/image/image.h"
#include "protocol/wire/frames.h"
#include "protocol/syscalls/guest_memory.h"

namespace omx {

// As time_asleep, but empty at once for a call that has no relative time-out.
std::optional<Asleep> asleep(HomeTid);

bool is_behind_interrupted_call(const user_regs_struct&);
// Whether a deputy's wait says EINTR whatever has woken it.
bool ends_with_eintr(uint64_t nr);
bool stands_at_system_call(const user_regs_struct&, GuestMemory&);
// Who is stopped twice in a row may stand in front of his call: the kernel has seen to it that he makes it again. As if it had not
// yet, so that a signal that comes now ends the call.
void put_back_in_call(user_regs_struct&, GuestMemory&);

// Whether it was interrupted in a call which it will make again, and which doesn't show that it has been woken for nothing: the end of
// being traced does that. Those that show it say EINTR, or come back with a part.
bool may_enter_again(HomeTid, user_regs_struct);

// In a sleep that began elsewhere, and that this kernel goes on with. When it is over only we know.
struct SleepsHere {
    uint64_t stack, code, nr;            // where its thread stands in it, and as which call it began
    std::chrono::steady_clock::time_point until;
};
// What was left `at` a moment for a thread that stands so; nullopt: it isn't in that sleep. The registers then say what it began as.
std::optional<std::chrono::nanoseconds> left_of_sleep(const std::optional<SleepsHere>&, user_regs_struct&,
                                                      std::chrono::steady_clock::time_point at);

// Of a thread in front of its call: whether its guest will ask home to make it.
bool comes_back(const user_regs_struct&);
// How a call ends elsewhere that was interrupted so: the kernel's own ways to resume a wait, or to end it by EINTR whoever
// interrupted it, are of no use there.
uint16_t as_if_begun_anew(uint16_t interrupted);

// Puts the thread in front of its call, with what is left of its time, so that it makes the call again wherever it goes
// on. `waited` is asked for how long it had been asleep, if that matters. Gives how the kernel had meant it to end: an
// errno (EINTR, ERESTARTSYS …); 0: it was outside of a call, or behind one that is over, and nothing has changed.
using Waited = std::function<std::optional<std::chrono::nanoseconds>()>;
Result<uint16_t> put_in_front_of_call(ThreadState&, GuestMemory&, const Waited&);
// Of a stopped thread that is to go on right there, untraced: the relative sleep that it is in, if any. And for its next tracer, if it
// is in that one still.
std::optional<LeftAsleep> sleep_of(HomeTid, const std::optional<SleepsHere>&, const Waited&);
void mark_wait_for_handover(user_regs_struct&, HomeTid, bool is_known_sleep, const Waited&);
std::optional<SleepsHere> if_still_in(const LeftAsleep&);
// Remembers the end of a futex wait that is interrupted for the first time, because from then on only the kernel knows it.
void note_futex_wait(const user_regs_struct&, GuestMemory&, const Waited&, std::optional<SleepsHere>&);
// A wait with a time-out that was made to go on, perhaps more than once.
struct WaitsOn {
    uint64_t stack = 0, code = 0;        // where its thread stands in it
    uint64_t sleeps = 0;                 // see Asleep: when it went on last
    std::chrono::nanoseconds given{};    // as a whole
    std::chrono::steady_clock::time_point since, went_on;
};
bool is_same_wait(HomeTid, const user_regs_struct&, const WaitsOn&);
// For a thread that goes on right there. Some calls end with EINTR whoever has interrupted them, where others are made
// again by themselves (signal(7)). True: this one now does as those do, or is over as its time is; a handler that is to run
// still ends it. A time-out in memory can't be shortened there: such a wait begins anew, but not when its time is over.
// When it began is not known to us as a rule: then it counts from its first interruption.
bool go_on_waiting(HomeTid, user_regs_struct&, GuestMemory&, const Waited&, std::optional<WaitsOn>&);
// Undoes put_in_front_of_call, so that a signal which has come meanwhile still ends the call.
void put_back_in_interrupted_call(ThreadState&);

}  // namespace omx
