// What a save records of the files, pipes and sockets that a job has open or mapped (docs/internals/saving.md). The
// order of fields and alternatives is the stored format.
#pragma once
#include <variant>

#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx {

// Any bytes. The codec would shorten a string, and replace what is not printable.
struct RawText {
    RawText() = default;
    RawText(std::string_view text) : bytes(text.begin(), text.end()) {}
    [[nodiscard]] std::string text() const { return {bytes.begin(), bytes.end()}; }

    std::vector<char> bytes;
    OMX_FIELDS(bytes)
};

// Pages from an address or an offset on, which lie in consecutive slots of the save file.
struct PageRun {
    uint64_t at = 0;
    uint32_t slot = 0, count = 0;
};
using PageRuns = std::vector<PageRun>;  // They ascend.

// If two are equal and distinct, the file need not be read to know that it is unchanged.
struct ChangeStamp {
    uint64_t inode = 0, bytes = 0;
    int64_t mtime_ns = 0, ctime_ns = 0;
    bool is_distinct = false;

    [[nodiscard]] bool proves_unchanged(const ChangeStamp& now) const {
        return is_distinct &&
               std::tie(inode, bytes, mtime_ns, ctime_ns) == std::tie(now.inode, now.bytes, now.mtime_ns, now.ctime_ns);
    }
};

// A regular file with a name. A restore needs it as it was.
struct SavedDataFile {
    RawText path;
    ChangeStamp stamp;
    PageDigest digest{};
    bool is_output = false;
    bool has_copy = false;  // A reboot may delete it.
    uint32_t mode = 0;
    PageRuns copy;
};

// A named semaphore that only the job uses is a part of its memory, so a restore always puts it back.
inline bool is_semaphore_file(std::string_view path) { return path.starts_with("/dev/shm/sem."); }
// That of shm_open. Even a logout may delete it.
inline bool is_shared_memory_file(std::string_view path) { return path.substr(0, path.rfind('/')) == "/dev/shm"; }

// The mapped parts of a program, a library or another installed file, which an update may replace.
struct SavedLibrary {
    RawText path;
    uint64_t bytes = 0;
    PageRuns pages;
};

// Only opened again: a directory, /dev/null, a file of /proc, or anything by O_PATH.
struct SavedPath {
    RawText path;
    uint64_t listed_inode = 0;  // Of a directory that is being read, whose offsets mean nothing in a copy.
};

// Shared anonymous memory, a memfd, or a deleted file.
struct SavedUnnamedFile {
    RawText name, directory;  // A memfd has the first, and a deleted file the second.
    uint64_t bytes = 0;
    uint32_t mode = 0, seals = 0;
    PageRuns pages;
};

struct SavedPipe {
    RawText path;  // Of a FIFO.
    uint32_t capacity = 0;
    RawText content;
    bool awaits_writer = false;  // It has never had one, so poll reports no hang-up.
};

struct SavedSocketEnd {
    int32_t send_bytes = 0, receive_bytes = 0, passes_credentials = 0;
    timeval send_time_out{}, receive_time_out{};
    uint8_t shutdown = 0;  // 1: no more is received. 2: no more is sent.
    std::vector<RawText> unread;
};

struct SavedSocketPair {
    int32_t type = 0;
    SavedSocketEnd first, second;
};

// A Unix socket that listens, and has no connection waiting.
struct SavedListener {
    int32_t type = 0, backlog = 0;
    RawText address;
};

struct SavedEventFd {
    uint64_t count = 0;
    bool is_semaphore = false;
};

struct SavedTimerFd {
    int32_t clock = 0;
    bool is_absolute = false;  // Then `value` is a time of the calendar, and otherwise what was left.
    timespec value{}, interval{};
    uint64_t ticks = 0;
};

struct SavedSignalFd {
    uint64_t mask = 0;
};

struct SavedPidFd {
    pid_t pid = 0;
};

// Its interest list is with the descriptors.
struct SavedEpoll {};

// A terminal or a standard stream that leads out of the job. It becomes that of `omxsup restore`.
struct SavedStream {
    static constexpr uint8_t kTerminal = 3;
    uint8_t number = 0;
};

using SavedObject =
    std::variant<SavedDataFile, SavedLibrary, SavedPath, SavedUnnamedFile, SavedPipe, SavedSocketPair, SavedListener,
                 SavedEventFd, SavedTimerFd, SavedSignalFd, SavedPidFd, SavedEpoll, SavedStream>;

struct SavedLock {
    enum class Kind : uint8_t { flock, of_open_file, of_process };
    Kind kind{};
    bool is_exclusive = false;
    int64_t start = 0, length = 0;
};

// An open file description, which several descriptors may share.
struct SavedOpenFile {
    uint32_t object = 0;
    bool is_second_end = false;
    int32_t flags = 0;
    int64_t offset = 0;
    std::vector<SavedLock> locks;
};

struct SavedEpollItem {
    int32_t number = 0;
    uint32_t events = 0;
    uint64_t data = 0;
};

struct SavedDescriptor {
    int32_t number = 0;
    uint32_t file = 0;
    bool closes_on_exec = false;
    // What only its process can set.
    std::vector<SavedLock> locks;
    std::vector<SavedEpollItem> watched;
};

}  // namespace omx
