// A guest on its way home: what its worker keeps until home has all of it (migration_source.cc).
#pragma once
#include "loader/image/image.h"
#include "loader/pages/page_source.h"
#include "protocol/base/types.h"
#include "protocol/migration/migration_state.h"
#include "remote/process/records/arrivals.h"
#include <sys/user.h>

#include <deque>
#include <optional>
#include <string>
#include <vector>

namespace omx {

// Inodes of the shared anonymous memory that a process has mapped.
std::vector<uint64_t> shared_memory_of(HomePid);

// A thread as it stands still, before it is asked anything.
struct StoodStill {
    HomeTid tid;
    user_regs_struct regs{};
    uint64_t blocked = 0;
};

struct Homing {
    MigrationState state;
    std::string reason, call;
    std::optional<std::pair<std::string, std::string>> then;      // likewise, why it must come home should it stay here
    int64_t monotonic = 0;                 // its clock, when all stood still,
    std::chrono::steady_clock::time_point since;           // and the node's then
    std::vector<HomePid> with;             // who share memory, itself too: all come, none before all are at rest
    std::optional<PendingSignal> dies_of;  // as soon as it is there: see cores.cc
    // What was captured: the layout that home has been told of, and where pages of its own may be.
    std::vector<Region> regions;
    std::vector<FileKey> files;
    std::vector<PageRange> own;
    std::vector<StoodStill> stood;         // in case that it stays,
    std::deque<PendingSignal> signals;     // and GuestProcess::signals for that
    std::unique_ptr<GoingAhead> ahead;     // of its memory
    std::optional<Precopy> home;           // if none has gone ahead, and its deputy has some
    std::optional<PageSource> pages;
};

}  // namespace omx
