// A process that runs at home and is on its way out, as the supervisor keeps it (outgoing_migration.cc).
#pragma once
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>

#include "loader/dump/home_capture.h"
#include "loader/pages/precopy.h"
#include "loader/pages/shared_parts.h"
#include "supervisor/process/open_files/shared_files.h"
#include "protocol/migration/migration_state.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/process/parasite/slots.h"
#include "supervisor/process/records/unfinished_writes.h"

namespace omx {

// Who leave home together, because they share memory: all of them, or nobody.
struct Company {
    std::vector<HomePid> all;
    // A new worker must not begin its task at home, so it gets no pre-copy, and stands still until it has left.
    bool is_new_worker = false;
    std::vector<HomePid> at_home;        // who was there when they were asked, and shares nothing with them
    std::map<FileId, uint64_t> memory;   // what they share that has no file: how they name it on their way
    SentMemory sent;                     // … and what of it is in the pages of one of them
    std::optional<Others> others;        // as of the moment when all stood still; none: it hasn't come
};

constexpr std::string_view kHasRing = "it has an io_uring at work";

// Two processes that have one memory (KCMP_VM), or one table of descriptors (KCMP_FILES).
bool have_one(int what, HomePid one, HomePid other);
// All processes of the machine that have either in common with it.
std::vector<HomePid> neighbours_of(HomePid);

// Why the kernel's view of a process would not be a node's.
Status may_leave(HomePid, bool is_deputy = false);

struct Departure {
    explicit Departure(HomePid pid) : state(MigrationKind::outgoing, pid) {}

    MigrationState state;
    std::shared_ptr<Company> company;    // itself included
    HomeCapture capture;
    std::vector<PageRange> all_own;      // As capture.own, before what need not be sent was left out.
    UnfinishedWrites writes;
    bool expected_there = false;         // the node has what it maps
    Precopy precopy;
    bool has_rooms = false;              // the node, for that
    std::vector<AddressRange> in_place;  // what needn't go any more
    std::vector<HomePid> neighbours;     // who had its memory or its descriptors, too, when it was asked to leave
    std::optional<Reason> given_up;      // why it stays, as soon as its main thread can be asked to go back
    Errands errands;                     // of the main thread
    std::vector<SharedFiles::Awaited> shared;  // that the node will have as well, as capture.common
    std::vector<PendingSignal> signals;  // that came meanwhile
    std::optional<PageSource> pages;
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
    int64_t monotonic = 0;               // what its clock showed when all stood still
    uint64_t bytes = 0;                  // of its memory that have gone

    // A new worker has been stopped before the node is ready for it.
    bool stands_for_node() const { return company->is_new_worker && state.phase() == MigrationPhase::freezing; }
    ThreadState* state_of(HomeTid tid) {
        for (auto& t : capture.image.threads)
            if (t.tid == tid) return &t;
        return nullptr;
    }
};

}  // namespace omx
