// The messages in a `checkpoint` frame (docs/internals/checkpoints.md). A body is any number of them.
#pragma once
#include "protocol/recovery/recover_mode.h"
#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx::checkpoint {

// Home numbers the checkpoints of a link, from 1.
using Number = uint64_t;
// The image with which a guest has come from home. No checkpoint that a node takes has this number.
constexpr Number kFirstNumber = 1;
constexpr uint64_t kNoLimit = ~uint64_t{0};
// Both ends estimate a checkpoint's cost by these. The second is for pages that a guest writes beside a snapshot.
constexpr uint64_t kHashedBytesPerUs = 2500, kCopiedBytesPerUs = 800;

// ---- from home ----

// The guest then leaves as for a migration that home aborts, or the node sends Declined.
struct Request {
    HomePid pid;
    Number number = 0;
    Number base = 0;                 // The checkpoint whose pages home has. The node sends what differs from it.
    uint64_t longest_us = kNoLimit;  // The node declines if it expects a longer pause.
    uint64_t bytes_per_s = 0;        // Of the link.
    bool skips_idle_guest = false;   // The node declines if the guest has hardly run since `base`.
};

// Of consecutive pages in a checkpoint that home has taken itself, when the process left.
struct Digests {
    HomePid pid;
    Number number = 0;
    DigestSeed seed{};
    uint64_t address = 0;
    std::vector<PageDigest> digests;
};

// The node may send the pages from a snapshot. `longest_us` then bounds all the time
// that the guest loses.
struct LiveRequest {
    Request request;
};

// Home needs no more pages of that snapshot.
struct Cancel {
    HomePid pid;
    Number number = 0;
};

using FromHome = std::variant<Request, Digests, LiveRequest, Cancel>;

// ---- from the node ----

struct Declined {
    HomePid pid;
    Number number = 0;
    uint64_t expected_us = 0;  // 0 if the pause was not the reason.
};

// These three are bulk, and so keep their order.
struct Pages {
    HomePid pid;
    Number number = 0;
    uint64_t address = 0;
    View data;
};

// These pages of the base hold zeroes, their file's content or nothing now.
struct Dropped {
    HomePid pid;
    Number number = 0;
    uint64_t start = 0, end = 0;
};

struct End {
    HomePid pid;
    Number number = 0;
    Number base = 0;  // 0 if the node did not know the base, and has sent every page.
};

// Ahead of the pages, with Feature::families: the guest shares these with other forks of its parent. It is bulk too.
struct Shared {
    static constexpr size_t kMaxRanges = 1 << 18;
    struct Range {
        uint64_t start = 0, end = 0;
    };
    HomePid pid;
    Number number = 0;
    std::vector<Range> pages;
};

// The remaining pages come from a snapshot, so home may let the guest go on.
struct SnapshotTaken {
    HomePid pid;
    Number number = 0;
    uint64_t bytes_to_hash = 0;
};

// No End will follow.
struct SnapshotLost {
    HomePid pid;
    Number number = 0;
};

using FromNode = std::variant<Declined, Pages, Dropped, End, Shared, SnapshotTaken, SnapshotLost>;

// ---- from a supervisor to a command ----

// One for each process precedes all `placed`, if the request for the list had this as its place.
constexpr std::string_view kAsksForStatus = "protection";
// As the place of a `steer` request, it asks for a checkpoint.
constexpr std::string_view kOrder = "checkpoint";

struct ProtectionStatus {
    enum class State : uint8_t { at_home, off, is_protected, exposed, recovering };
    HomePid pid;
    RecoverMode mode = RecoverMode::unset;
    State state = State::at_home;
    bool has_checkpoint = false;
    uint64_t age_ms = 0, stored_bytes = 0;
    uint32_t recoveries = 0;
    std::string exposed_by;
    [[nodiscard]] bool is_sound() const { return mode <= RecoverMode::repeat && state <= State::recovering; }
};

using StatusFrame = ProtectionStatus;

}  // namespace omx::checkpoint
