// Who closes any of his descriptors of a file loses all his POSIX locks on it (fcntl(2)), whichever he got them by. So what a process
// has locked can't be mapped for it by a descriptor that it is handed for that; but it must have one of its own.
#pragma once
#include <optional>
#include <set>

#include "protocol/base/types.h"

namespace omx {

class LockedFiles {
public:
    // `through`: any living thread of it.
    LockedFiles(HomePid, HomeTid through);
    // The process's own number for that file, which is open here as `file`. nullopt: it has no lock on it.
    std::optional<int> own_number(int file, bool to_write) const;

private:
    HomeTid through_;
    std::set<uint64_t> inodes_;  // of whichever file system: another file of that number does no harm
};

}  // namespace omx
