// A supervisor needs two descriptors for each process and one for each file that is mapped, and may have few (`ulimit -n 1024`). Who
// is at work must never lack one: so what only makes things faster, and after that new processes, leave some over.
#pragma once
#include <fcntl.h>
#include <sys/resource.h>

#include "protocol/base/unique_fd.h"

namespace omx {

enum class WantedFor : rlim_t { copy = 2, process = 3 };      // quarters of all that it may be given

// The lowest free number is the one that is given out.
inline bool can_spare_descriptor(WantedFor what) {
    rlimit limit{};
    UniqueFd next(fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0));
    return next && getrlimit(RLIMIT_NOFILE, &limit) == 0 && static_cast<rlim_t>(next.get()) < limit.rlim_cur / 4 * static_cast<rlim_t>(what);
}

}  // namespace omx
