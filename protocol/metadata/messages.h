// The file cache's messages besides `names` frames (docs/internals/file-cache.md). A `cache` frame holds any number of
// them.
#pragma once
#include <sys/sysmacros.h>

#include "protocol/base/time_units.h"
#include "protocol/metadata/names.h"
#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx::cache {

constexpr uint32_t kMaxContentBytes = 1 << 20;  // A larger file is read through a delegation.
constexpr uint32_t kInlineBytes = 32 << 10;     // Up to this size, the content comes with the reply to an open.
constexpr uint32_t kHeadBytes = 4096;           // Of a larger file, this much does.
constexpr int kMaxDescriptor = 1024;            // The node chooses only lower numbers.

// The attachment of the reply to an open. A snapshot's StatxExtras may follow it.
struct Opened {
    struct stat facts{};
    int32_t flags = 0;      // As F_GETFL gives them.
    bool is_plain = false;  // A regular file or directory whose content is what was written to it.
    bool closes_safely = false;
    FileTraits traits;
    PinId pin = 0;  // If it is 0, the facts and the content are a snapshot.
    View content;   // The beginning of a file, or all entries of a directory.
};

// ---- from home ----

struct FileContent {
    uint64_t file = 0;     // As in the FetchContent.
    int64_t ctime_ns = 0;  // Of the file after it was read. It is 0 if that failed.
    View data;
};

// The path of a directory that the thread's call starts from. It also says that the process may use the cache.
struct Location {
    HomeTid tid;
    int32_t fd = -1;     // Negative for the working directory.
    uint64_t moves = 0;  // The path holds while NamesFrame::moves has this value.
    View path;
};

struct InheritedDescriptor {
    int32_t fd = 0;
    bool closes_safely = false;
    struct stat facts{};  // Those of a pipe. Of anything else there is only the type.
};

// Precedes the image of a new program.
struct ProgramState {
    HomePid pid;
    bool may_tell = false, uses_names = false;
    bool reserved_flag = false;
    uint64_t moves = 0;
    View directory;
    int32_t descriptor_limit = 0;  // The list has all descriptors below this number.
    std::vector<InheritedDescriptor> descriptors;
    std::array<std::byte, 161> reserved{};  // Like the flag, it is sent as zeroes and ignored.
};

inline bool is_dev_null(const struct stat& facts) { return S_ISCHR(facts.st_mode) && facts.st_rdev == makedev(1, 3); }

using FromHome = std::variant<FileContent, Location, ProgramState>;

// ---- from the node ----

// A pinned file, or else a descriptor that the thread has.
struct FileReference {
    PinId pin = 0;
    HomeTid tid;
    int32_t fd = -1;
};

struct FetchContent {
    uint64_t file = 0;
    FileReference source;
    uint32_t bytes = 0;       // From its beginning.
    bool is_awaited = false;  // By a guest, which makes it a round trip.
};

// A guest has read a file whose access time changes by that.
struct NoteRead {
    PinId pin = 0;
};

struct NoteMapped {
    FileReference source;
    struct stat facts{};  // Those that the mapped content belongs to.
};

// The node will not name any of the first so many retired pins again.
struct Release {
    uint64_t retired = 0;
};

// With Feature::open_notes: a guest has opened and closed a file, and its deputy is spared both calls.
struct NoteOpened {
    HomeTid tid;
    PinId pin = 0;
};

// The node has answered a lookup of this absolute path.
struct NoteLookup {
    HomeTid tid;
    bool follows = true;  // Whether a link at the end of the path was followed.
    bool is_missing = false;
    View path;
};

// The node has begun to list a directory.
struct NoteListed {
    FileReference directory;
};

using FromNode = std::variant<FetchContent, NoteRead, NoteMapped, Release, NoteOpened, NoteLookup, NoteListed>;

inline FileKey key_of(const struct stat& facts, FileTraits traits) {
    return {.device = facts.st_dev,
            .inode = facts.st_ino,
            .bytes = static_cast<uint64_t>(facts.st_size),
            .mtime_ns = in_ns(facts.st_mtim),
            .ctime_ns = in_ns(facts.st_ctim),
            .cacheable = traits.is_lasting};
}

}  // namespace omx::cache
