// A process that was running at home and is to go on here: what its worker keeps until it does (migration_destination.cc).
#pragma once
#include "loader/image/image.h"
#include "loader/pages/arriving_rooms.h"
#include "loader/pages/precopy.h"
#include "loader/pages/shared_parts.h"
#include "protocol/wire/frames.h"
#include "remote/files/contents/contents.h"
#include "remote/files/contents/lazy_files.h"
#include <chrono>

namespace omx {

// A big file of which the node has next to nothing yet.
struct LazyRegion {
    uint64_t start = 0, end = 0;
    std::shared_ptr<LazyFile> file;
};

// The pre-copy of a guest that is wanted elsewhere.
struct GoingAhead {
    std::string reason;
    Precopy copy;
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();    // of the other side's last word
};

// While a process is filled with its memory it is still whole where it comes from. If this node runs out of memory then, the kernel
// is to kill that one, not the biggest, which may have no other place (oom_score_adj, proc(5); no privilege is needed).
// Any other guest comes next, ahead of the node's own processes.
void be_first_to_die(HomePid, bool is_first);

struct Arrival {
    std::vector<ThreadState> threads;      // as they were at home; the first is the main one
    int64_t monotonic = 0;                 // what its clock showed there when it stood still
    std::vector<CpuTimerState> cpu_timers;
    std::vector<SharedFd> memory;          // that it shares, and
    std::vector<SharedPart> shared;        // where it has that
    std::vector<LazyRegion> lazy;
    std::vector<SignalFrame> signals;      // that it has met on its way
    bool is_complete = false;              // home has been told so, and may have given it up
    std::vector<pid_t> inner_tids{};             // as in its image
};

}  // namespace omx
