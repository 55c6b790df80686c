// The record locks of one mount. Each owner's are the OFD locks of an open file of its own, so this node's kernel
// decides between them, other mounts and local programs.
#pragma once
#include <fcntl.h>

#include <map>

#include "loader/procfs/maps.h"
#include "remote/files/exports/export_tree.h"

namespace omx {

class RecordLocks {
public:
    static constexpr size_t kMaxOwners = 16384;

    // `test_lock` or `set_lock`.
    files::FileResponse serve(const ExportedFile&, const files::FileRequest&);
    void release(uint64_t handle);
    // Locks the whole file against everybody else, while the mount's own locks work as before. Returns 0 or an errno,
    // which is EBUSY if another holds a lock.
    int exclude_others(const ExportedFile&);
    // The mount must have no lock on that file any more.
    void admit_others(FileId file) { exclusive_.erase(file); }

private:
    struct Owner {
        UniqueFd file;
        uint64_t handle = 0;
        int64_t pid = 0;
    };
    struct Exclusive {
        std::vector<UniqueFd> guards;  // Together they have a write lock on every byte.
        UniqueFd shadow;               // An empty file, which takes the owners' locks instead.
    };
    using Key = std::pair<FileId, int64_t>;
    files::FileResponse test(int file, const Key&, struct flock);

    std::map<Key, Owner> owners_;
    std::map<FileId, Exclusive> exclusive_;
};

}  // namespace omx
