// The call by which our vDSO makes the rest of a half-done transfer (wait.S). The kernel takes it for a new call, and
// would restart it after a handler with SA_RESTART. The program's own call has moved bytes, so any handler ends it.
#pragma once
#include <sys/uio.h>
#include <sys/user.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "protocol/syscalls/guest_memory.h"

namespace omx {

// A transfer that has returned before it has moved all its bytes.
struct LongWrite {
    user_regs_struct regs{};    // They stand behind the call.
    std::vector<iovec> pieces;  // The call's iovecs, if it has any.
    uint64_t total = 0, done = 0;
};

// Empty if there are too many, or if they cannot be read.
std::vector<iovec> iovecs_at(GuestMemory&, uint64_t address, uint64_t count);
// The registers must stand behind a transfer that has moved bytes. Returns nothing if it has moved all.
std::optional<LongWrite> unfinished_transfer(const user_regs_struct&, GuestMemory&);

// Turns the arguments of a call without iovecs into those of its rest.
void skip_what_is_done(const LongWrite&, user_regs_struct&);
// Writes a frame to the thread's stack, and returns the registers in front of the rest. The frame holds the count so
// far and the program's registers, so the call ends with the right count wherever the thread is by then.
std::optional<user_regs_struct> push_rest_frame(const LongWrite&, uint64_t vdso, GuestMemory&);
// The reverse, for a thread behind a call that has moved bytes: its registers as if the program's own call had returned
// the count so far. They stay as they are for any other call than that for a rest.
user_regs_struct pop_rest_frame(user_regs_struct, uint64_t vdso, GuestMemory&);
// For a thread behind the call for a rest: its registers back in the program, if that call is over and was the last.
// Otherwise they stay as they are.
user_regs_struct return_from_rest(user_regs_struct, uint64_t vdso, GuestMemory&);
bool is_behind_rest_call(uint64_t rip, uint64_t vdso);

// Where its system call instruction lies within our vDSO.
uint64_t rest_call_offset();

// For a thread that is about to run a handler, with our vDSO at `vdso`. If the thread is in that call, it will return
// to the program with the count so far. True if the registers have changed.
bool end_rest_call(user_regs_struct&, uint64_t vdso, GuestMemory&);

}  // namespace omx
