// How long a thread has been blocked. The kernel tells nobody what is left of a wait, but its scheduler knows when the
// thread last ran.
#pragma once
#include <array>
#include <chrono>
#include <optional>

#include "protocol/base/types.h"
#include "protocol/syscalls/guest_memory.h"

namespace omx {

struct Asleep {
    std::chrono::nanoseconds since;  // Up to now. It may be a little too short, but never too long.
    uint64_t sleeps = 0;             // See sleeps_of.
};
// Empty if it is not blocked, or the kernel does not tell.
std::optional<Asleep> time_asleep(HomeTid);
// Whether a thread that has been stopped since was in that same sleep until then.
bool was_still_asleep(HomeTid, const Asleep&);
// How often it has given up its CPU by itself. Each ptrace stop counts.
std::optional<uint64_t> sleeps_of(HomeTid);

// From /proc/TID/syscall.
struct BlockedCall {
    int nr = -1;  // -1 if it runs, or is in no call.
    std::array<uint64_t, 6> args{};
    uint64_t stack = 0;
    uint64_t site = 0;  // Behind the system call instruction.
};
BlockedCall blocked_call(HomeTid);

// Nobody can tell a longer wait, or sleep, from one without end.
constexpr std::chrono::seconds kEndlessWait{1'000'000'000}, kEndlessSleep{3'000'000'000};
// The timespec at that address. Empty if there is none, or if it is invalid or too long.
std::optional<std::chrono::nanoseconds> read_time_out(GuestMemory&, uint64_t at, std::chrono::seconds longest);

// FUTEX_WAIT is the only futex operation whose time-out is relative.
bool is_relative_futex_wait(uint64_t nr, const std::array<uint64_t, 6>& args);

}  // namespace omx
