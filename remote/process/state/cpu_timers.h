// A POSIX timer on a CPU clock. At home it has its number and is never set; what it measures happens here.
#pragma once
#include "protocol/wire/cpu_signals.h"
#include "remote/base/cpu_time.h"
#include <csignal>

namespace omx {

struct CpuTimer {
    CpuClock clock;
    sigevent notify{};
    HomeTid thread;                              // SIGEV_THREAD_ID's; 0: the process is to get the signal
    uint64_t interval_ns = 0;
    std::optional<uint64_t> expires_ns;          // on the node's part of the clock; nullopt: not set
    int overrun = 0;                             // of its last signal
    uint64_t seen_ns = 0;                        // the clock when it was last looked at …
    unsigned idle_looks = 0;                     // … and how often in a row it had not moved
};

}  // namespace omx
