// Guests inherit the resource limits of the node's processes, so those are raised as far as this process may.
#pragma once
#include <sys/resource.h>

#include <initializer_list>

namespace omx {

// Call it before privileges are dropped, and before a user namespace is made, which records some of the limits.
inline void raise_own_limits() {
    constexpr rlimit kNone{RLIM_INFINITY, RLIM_INFINITY};
    auto raise_soft = [](__rlimit_resource resource) {
        if (rlimit own{}; getrlimit(resource, &own) == 0) own.rlim_cur = own.rlim_max, setrlimit(resource, &own);
    };
    for (auto resource : {RLIMIT_AS, RLIMIT_DATA, RLIMIT_CPU, RLIMIT_FSIZE, RLIMIT_RTTIME, RLIMIT_SIGPENDING})
        if (setrlimit(resource, &kNone) != 0) raise_soft(resource);
    // The hard limit protects the machine, and a guest that meets it goes home.
    raise_soft(RLIMIT_NPROC);
    // The soft limit decides where the kernel puts a new program's mappings.
    if (rlimit stack{}; getrlimit(RLIMIT_STACK, &stack) == 0)
        stack.rlim_max = RLIM_INFINITY, setrlimit(RLIMIT_STACK, &stack);
    // This limit would kill a realtime guest, so guests keep an ordinary scheduling class instead.
    constexpr rlimit kZero{0, 0};
    if (rlimit time{}; getrlimit(RLIMIT_RTTIME, &time) == 0 && time.rlim_max != RLIM_INFINITY)
        setrlimit(RLIMIT_RTPRIO, &kZero);
}

}  // namespace omx
