// A process has one tracer, so it has none while it passes from one supervisor to another. Its threads are parked
// meanwhile: they wait with every signal blocked, and run nothing of their program.
#pragma once
#include <sys/user.h>

#include <span>

#include "protocol/base/types.h"

namespace omx {

struct ParkedThread {
    HomeTid tid;
    // The system call instruction at which it waits. It is 0 for a deputy, which waits at its mailbox anyway.
    uint64_t site = 0;
    uint64_t blocked = 0;          // Its own signal mask.
    user_regs_struct registers{};  // Its own, if it has a site.
    int status = 0;                // Of the ptrace stop that it is in. 0: it has ended, or cannot be traced.
};

// The threads are in ptrace stops. They wait from when they are detached.
void park(std::span<ParkedThread>);

// Seizes and stops them, and gives them their masks and registers back. Returns false if it has not got all.
bool take_hold(std::span<ParkedThread>);

}  // namespace omx
