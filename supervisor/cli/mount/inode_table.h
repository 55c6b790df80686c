// The files of a mount that the kernel knows, by the ids that it was given. The server keeps nothing for them: each is
// a path and the identity of what must be there, so it outlives a restart of its node. Any thread may use it.
#pragma once
#include <atomic>
#include <map>
#include <set>

#include "supervisor/cli/mount/file_node.h"

namespace omx {

struct MountedFile {
    FileNode* node = nullptr;  // Null: the mount's root, or `here`.
    std::string path;          // Empty: the node's own directory.
    uint64_t device = 0, inode = 0, generation = 0;
    bool has_had_locks = false;

    [[nodiscard]] bool is_exported() const { return !path.empty(); }
    [[nodiscard]] files::Target target() const { return {0, as_view(path), inode, generation}; }
    [[nodiscard]] std::string path_of(std::string_view name) const {
        return path + (path.empty() ? "" : "/") + std::string(name);
    }
};

class MountedHandle {
public:
    MountedHandle(FileNode& node, uint64_t handle, int flags) : node_(node), handle_(handle), flags_(flags) {
        node_.lease().on_opened();
    }
    ~MountedHandle() { node_.lease().release(handle_); }
    MountedHandle(const MountedHandle&) = delete;
    MountedHandle& operator=(const MountedHandle&) = delete;

    // If the server has lost the handle, the file is opened again. But if a lock, a writable mapping or a write that
    // was not synced may have been lost with it, the result is EIO.
    files::FileResponse ask(const MountedFile&, files::FileRequest);
    // As MountLease::send_later.
    void send_later(files::FileRequest);
    // For a worker or a copy on the node, whose writes are not seen here.
    uint64_t lend();

private:
    FileNode& node_;
    std::atomic<uint64_t> handle_;
    int flags_;
    std::atomic<bool> has_state_ = false, is_dirty_ = false;
    std::mutex reopening_;
};

class InodeTable {
public:
    static constexpr uint64_t kRoot = 1, kHereLink = 2;

    // Counts one lookup. A file that `is_new` never gets the id of a former one.
    uint64_t remember(MountedFile, bool is_new = false);
    void forget(uint64_t id, uint64_t lookups);
    MountedFile find(uint64_t id);
    void on_renamed(const FileNode*, const std::string& from, const std::string& to, bool exchanged);
    void note_lock(uint64_t id);
    uint64_t add_handle(uint64_t id, std::shared_ptr<MountedHandle>);
    // With number 0, any of that file. Null if there is none.
    std::shared_ptr<MountedHandle> handle(uint64_t id, uint64_t number);
    std::shared_ptr<MountedHandle> take_handle(uint64_t id, uint64_t number);

private:
    using Identity = std::tuple<const FileNode*, std::string, uint64_t, uint64_t>;
    struct Entry {
        MountedFile file;
        uint64_t lookups = 0;
    };
    static Identity identity_of(const MountedFile&);

    std::mutex mutex_;
    std::map<uint64_t, Entry> entries_;
    std::map<Identity, uint64_t> ids_;
    std::set<std::tuple<const FileNode*, std::string, uint64_t>> by_path_;
    std::map<std::pair<uint64_t, uint64_t>, std::shared_ptr<MountedHandle>> handles_;
    uint64_t last_number_ = kHereLink;
};

}  // namespace omx
