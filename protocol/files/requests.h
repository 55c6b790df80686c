// What a mount and a node's file server exchange in `files` frames (docs/internals/mfs.md). Each request has one
// response.
#pragma once
#include <sys/ioctl.h>
#include <sys/stat.h>

#include <chrono>

#include "protocol/wire/frames.h"

namespace omx::files {

constexpr size_t kMaxDataBytes = 1 << 20;
// The server no longer has that handle, because it has restarted or has given the client up.
constexpr int kUnknownHandle = EBADFD;
constexpr std::string_view kNoExports = "it exports nothing";
// A worker writes to an export only for so long after it has sent a call that home then answered.
constexpr std::chrono::milliseconds kDirectWriteLease{1000};

// The comments name `values` in order, and then what the response has.
enum class Op : uint8_t {
    attach,        // client: the server's uid, gid and version. It is the first request of a connection.
    list_exports,  // names, each with a NUL
    stat,          // attributes of the target, or of `name` in it
    access,        // mode
    read_link,
    stat_fs,  // a struct statvfs
    get_xattr,
    list_xattrs,
    open,  // flags, mode; with `name` it creates, with O_PATH it only holds: handle, is new, and attributes
    // These need a handle.
    release,
    read,       // offset, bytes, for the page cache
    list,       // offset, bytes: as getdents64
    seek,       // offset, whence: offset
    sync,       // data only
    test_lock,  // owner, type, start, length: type, start, length, pid
    set_lock,   // owner, type, start, length, pid. It never waits.
    flock,      // operation. It never waits.
    write,      // offset, appends, from the page cache: bytes
    allocate,   // mode, offset, length
    copy,       // offset, offset in `other`, bytes: bytes
    // These need a writable export.
    set_mode,
    set_owner,  // uid, gid
    set_size,   // size, by the handle's own right
    set_times,  // two timespecs
    set_xattr,  // flags
    remove_xattr,
    make,    // mode; `data` is a symbolic link's text: attributes
    link,    // `other` gets `name`: attributes
    remove,  // flags of unlinkat
    rename,  // flags; to `data` in `other`
};

// An open file, or else a path without symbolic links that must still lead to the same file.
struct Target {
    uint64_t handle = 0;
    View path;                           // It begins with the export's name.
    uint64_t inode = 0, generation = 0;  // Both 0: any file.
};

struct FileRequest {
    Op op = Op::attach;
    Target target, other;
    View name;
    std::array<int64_t, 5> values{};
    View data;
    [[nodiscard]] bool is_sound() const { return data.size() <= kMaxDataBytes; }
};

struct FileResponse {
    int32_t error = 0;
    struct stat facts{};
    uint64_t generation = 0;  // Tells apart two files that had the same inode number.
    std::array<int64_t, 4> values{};
    View data;
    [[nodiscard]] bool is_sound() const { return data.size() <= kMaxDataBytes; }
};

// What a supervisor asks of a file in the mount: its handle, and to count bytes that a guest has moved on the node.
struct DirectTraffic {
    int64_t pid = 0, bytes = 0;
};
constexpr unsigned kGetHandle = _IOR(0xd7, 1, uint64_t), kCountTraffic = _IOW(0xd7, 2, DirectTraffic);

}  // namespace omx::files
