// A deputy changes its supervisor (parts.cc). A process has one tracer, so for a moment it has none: then it waits in its blob
// with every signal blocked, for the addresses of its handlers mean nothing here.
#pragma once
#include <cstdint>
#include <set>
#include <span>

#include "protocol/base/types.h"

namespace omx {

// A thread in a ptrace stop that nobody has seen to yet.
struct StandingThread {
    HomeTid tid;
    int status = 0;          // as of wait(2); 0: it has ended
    uint64_t blocked = 0;    // its own signal mask
};

void block_signals(std::span<StandingThread>);
// Seizes those that nobody traces, stops them, and gives them their masks back. False: not all; one has ended, or isn't to be had.
bool take_hold(std::span<StandingThread>);

// For a forked copy of a supervisor. It must not keep alive what the other one closes or unmaps: connections, rings, the files of
// other processes. All descriptors go but `kept` and the standard three, and all shared mappings but those of the file `slots`.
void let_go_of_inherited(const std::set<int>& kept, int slots);

}  // namespace omx
