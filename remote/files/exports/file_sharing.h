// Which mounts and workers use each open file of this node. A mount's page cache does not follow changes from
// elsewhere, so this keeps others from making any (docs/reference/mfs.md#mappings). Any thread may use it.
#pragma once
#include <map>
#include <mutex>
#include <vector>

#include "loader/procfs/maps.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class FileSharing {
public:
    struct Handle {
        FileId file{};
        uint64_t client = 0, number = 0;
    };

    // False if it is for writing, and another client has the file to itself.
    bool open(const Handle&, bool writes);
    // True if that was the client's last handle of the file. Its cache then counts no longer.
    bool close(const Handle&);
    // Whether a worker may use the file itself. If so, `tie` is kept until that right ends.
    bool grant_direct_access(const Handle&, UniqueFd tie);
    // The client caches pages, so its guests must write through it.
    void note_cache(const Handle&);
    // The client may also change those pages. False if another one has the file open for writing.
    bool reserve(const Handle&);
    void cancel_reservation(const Handle&);

private:
    struct Open {
        bool writes = false;
        std::vector<UniqueFd> ties;
    };
    struct Use {
        std::map<uint64_t, Open> handles;
        bool caches = false, is_reserved = false;
    };
    using Users = std::map<uint64_t, Use>;  // By client.
    Use* find(const Handle&);

    std::mutex mutex_;
    std::map<FileId, Users> files_;
};

}  // namespace omx
