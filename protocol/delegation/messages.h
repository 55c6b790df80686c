// The messages in a `delegation` frame (docs/internals/delegations.md). A body is any number of them.
#pragma once
#include "protocol/base/types.h"
#include "protocol/wire/codec.h"

namespace omx::delegation {

using Id = uint64_t;
using Digest = std::array<uint64_t, 2>;

constexpr uint32_t kMaxTransferBytes = 1 << 20;  // A longer read or write is forwarded.
constexpr uint32_t kMaxPieceBytes = 256 << 10;   // Replies wait behind one such piece of a file at most.
constexpr uint64_t kWindowBytes = 4 << 20;       // Of disk space for writes that home has not confirmed.
constexpr uint64_t kBlockBytes = 4096;           // As the node counts them in that window.
constexpr int64_t kMaxWriteOffset = int64_t{1} << 40;
constexpr int64_t kAtFileOffset = -1;
constexpr int kReservedPipeBytes = 1 << 20;

// ---- from the node ----

// Precedes a call, and asks for the descriptor that the call uses or opens.
struct Want {
    HomeTid tid;
    uint64_t call = 0;
    bool writes = false, streams = false, reads = false;
    bool directory = false;     // Unused.
    bool is_exclusive = false;  // No other descriptor refers to the open file.
    bool scans = false;         // Unused.
    uint32_t ahead_bytes = 0;
};

struct Write {
    Id id = 0;
    int64_t offset = kAtFileOffset;
    View data;
};

struct StreamWrite {
    Id id = 0;
    HomeTid tid;
    View data;
};

struct Seek {
    Id id = 0;
    int64_t distance = 0;
};

// A node of release 0.4.0 sends this only under `Terms::is_owner`, which home does not set.
struct SetAttributes {
    Id id = 0;
    uint32_t nr = 0;
    std::array<int64_t, 4> values{};
};

struct Fetch {
    Id id = 0;
    int64_t offset = 0;
    uint32_t bytes = 0;
};

// A guest waits for home without a forwarded call. This only counts a round trip.
struct WaitNotice {
    Id id = 0;
};

// Home sends it back, behind all recalls that are due.
struct Renewal {};

struct Return {
    Id id = 0;
};

// So much has been read or written of an exported file on the node itself.
struct DirectBytes {
    Id id = 0;
    int64_t bytes = 0;
};

// Asks home to search for the other descriptors of a pipe or an open file. It answers with PipeOffer or Confined, or
// not at all.
struct WantHolders {
    HomeTid tid;
    int32_t fd = 0;
    int64_t asked = 0;  // The node's time, which comes back with the answer.
};

// To home, for a reader that waits there. From home, all that the pipe held at a TakePipe.
struct PipeData {
    Id id = 0;
    View data;
};

struct TakePipe {
    Id id = 0;
};

struct ReturnPipe {
    Id id = 0;
    bool has_taken = false;  // Home's PipeData had arrived.
    View unread;
};

using FromNode = std::variant<Want, Write, StreamWrite, Seek, SetAttributes, Fetch, WaitNotice, Renewal, Return,
                              WantHolders, PipeData, TakePipe, ReturnPipe, DirectBytes>;

// ---- from home ----

enum class Kind : uint8_t { file, stream, directory, exported };

struct Terms {
    Kind kind = Kind::file;
    uint64_t device = 0, inode = 0;
    bool reads = false, writes = false;
    bool appends = false, is_read_only = false;
    bool is_guarded = false;  // Home recalls the delegation when the content changes.
    bool is_owner = false;    // Unused.
    uint32_t uid = 0, gid = 0;
    int64_t offset = -1;  // Negative if the offset stays with home.
    int64_t bytes = 0;    // The size of a file, or the credit of a stream.
};

// Precedes the reply to the call.
struct Grant {
    Id id = 0;
    HomeTid tid;
    uint64_t call = 0;
    int32_t fd = 0;
    Terms terms;
    Digest digest{};  // Unused.
    int64_t data_offset = 0;
    View data;  // Of an exported file, its handle.
};

struct Data {
    Id id = 0;
    int64_t offset = 0;
    View data;
};

// Only a home of release 0.4.0 sends this. The node ignores it.
struct Written {
    uint64_t bytes = 0;
};

struct Credit {
    Id id = 0;
    uint64_t written = 0;  // Since the grant.
    uint32_t room = 0;
};

struct Recall {
    Id id = 0;
};

struct PipeEnd {
    HomePid pid;
    int32_t fd = 0;
    bool writes = false;
};

struct PipeOffer {
    Id id = 0;
    int64_t asked = 0;
    uint32_t capacity = 0;
    std::vector<PipeEnd> ends;
};

struct RecallPipe {
    Id id = 0;
};

// With Feature::found_files: no other descriptor refers to this open file, which is regular. A search finds all such
// descriptors of the process.
struct Confined {
    HomeTid tid;
    int32_t fd = 0;
    int64_t asked = 0;
    int32_t flags = 0;
};

using FromHome = std::variant<Grant, Data, Written, Credit, Recall, Renewal, PipeOffer, PipeData, RecallPipe, Confined>;

}  // namespace omx::delegation
