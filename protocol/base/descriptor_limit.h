// Each process, job and fetched file costs descriptors, and the usual soft limit of 1,024 is soon used up.
#pragma once
#include <sys/resource.h>

namespace omx {

inline void raise_limit_of_files() {
    rlimit files{};
    if (getrlimit(RLIMIT_NOFILE, &files) != 0) return;
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
}

}  // namespace omx
