// A process on its way home, as the supervisor keeps it (incoming_migration.cc).
#pragma once
#include <sys/mman.h>
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <set>

#include "loader/image/image.h"
#include "loader/os/memory_left.h"
#include "loader/pages/arriving_rooms.h"
#include "loader/pages/shared_parts.h"
#include "protocol/migration/migration_state.h"
#include "protocol/wire/reasons.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/process/parasite/served_pages.h"
#include "supervisor/process/parasite/slots.h"

namespace omx {

// Memory that the child of a vfork has borrowed: what was in it when it came home (borrowed.cc).
struct Borrowed {
    std::vector<PageRange> ranges;
    std::shared_ptr<PageDigests> pages = std::make_shared<PageDigests>(new_digest_seed());
};

// Memory that processes share which are on their way home. Mapped here, too, until the last of them has it: else one that
// is home already would seem to have it alone, and could leave with it.
struct ComingMemory {
    static constexpr size_t kShownBytes = 4096;
    struct Unmap {
        void operator()(void* p) const { munmap(p, kShownBytes); }
    };
    UniqueFd fd;
    std::unique_ptr<void, Unmap> shown;
};

// It still runs on the node, and its memory comes (remote/migration/precopy.cc). Its deputy has mapped these.
struct ComingAhead {
    ArrivingRooms rooms;
    std::string_view trouble{};          // why not all that has come has been written
    MemoryBudget budget{};
    uint64_t bytes = 0;
};

struct FileToHand {
    uint32_t index;          // in the image
    int fd;                  // of ours
    bool for_readers;        // of what can't become writable
};
using FilesToHand = std::vector<FileToHand>;

struct Homecoming {
    explicit Homecoming(MigrationState from) : state(from) {}

    MigrationState state;                // an aborted outgoing migration uses this record, too, to resume its threads
    Reason reason;
    std::string call;
    Reason stays;                        // why
    bool is_recovery = false;            // The image is a checkpoint's, and no guest exists any more.
    bool goes_onward = false;            // That checkpoint is on its way to another node, so home waits.
    std::string why_not_onward;          // Empty until no node has been found for it.
    HomeTid dies;                        // this thread, as soon as all are home; 0: they go on
    // One that is home already has met a signal that ends the process, and it is in its core where all of them are.
    struct Deadly { HomeTid tid; int signal; };
    std::optional<Deadly> deadly;
    std::vector<HomeTid> held_at_trap;   // See holds_trap_until_all_are_home.
    Bytes body;                          // what the image's views point into
    std::optional<Image> image;
    std::vector<PendingSignal> signals;  // that came here meanwhile
    HomeTid lead;                        // the thread that does it
    Errands work;
    std::vector<AddressRange> in_place;  // of its memory
    std::optional<PageOffer> offer;      // if none is, but its deputy has some
    std::vector<uint32_t> whole;         // files that can't be mapped here: their pages travel
    UniqueFd memory;                     // /proc/PID/mem
    std::vector<SharedPart> shared;      // where it has memory that it shares
    ServedPages served;
    std::unique_ptr<Borrowed> borrowed;  // none: it is its own
    std::vector<CpuTimerState> timers_set;         // by its deputy
    bool opened = false;                 // it has closed itself to us (PR_SET_DUMPABLE, 0), and will be again
    UniqueFd files_to;                   // over which the deputy gets descriptors
    int own_descriptor = -1;             // the deputy's end of that
    std::set<int> temporary_descriptors;           // All that its errands have opened and not closed yet.
    std::optional<rlimit> files_before;  // how many it may have open, which is raised for that
    std::vector<UniqueFd> readers;       // of files that are mapped for reading only: such a mapping stays so
    int64_t monotonic = 0;               // what its clock showed last: it goes on when ours shows that
    bool all_here = false;               // its memory
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
    std::optional<std::chrono::steady_clock::time_point> runs_since;     // the first of its threads
    uint64_t bytes = 0;                  // of its memory that have come
    uint64_t expected_bytes = 0;         // in all, by the node's word
    MemoryBudget budget;
    uint64_t vdso_at = 0, vdso_was = 0;  // where the machine's own vDSO has gone, and from where

    // Who had to come, for a call that only home can make, can't go on there; nor can one whose relatives are here with their
    // memory.
    bool may_stay() const {
        if (is_recovery) return false;
        if (is_relay() || is_checkpoint()) return true;
        auto with_others = [](auto& g) { return g.kind == RegionKind::shared_anonymous; };
        return !dies.value && call.empty() && (!image || std::ranges::none_of(image->regions, with_others));
    }
    bool is_relay() const { return state.kind() == MigrationKind::relay; }
    bool is_checkpoint() const { return state.kind() == MigrationKind::checkpoint; }
    bool fill(uint64_t address, View);             // False: its memory can't be written there
    bool write(uint64_t address, View) const;      // the same, also where a page of a served file is replaced
    std::chrono::nanoseconds stood_still() const { return runs_since.value_or(std::chrono::steady_clock::now()) - since; }
    ThreadState* state_of(HomeTid tid) {
        for (auto& t : image->threads)
            if (t.tid == tid) return &t;
        return nullptr;
    }
};

}  // namespace omx
