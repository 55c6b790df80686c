// The files that one mount has open on this node, and its locks. All of its connections share them.
#pragma once
#include <map>
#include <mutex>

#include "remote/exports/export_tree.h"

namespace omx {

class ClientFiles {
public:
    static constexpr size_t kMaxOpenFiles = 16384;

    // A handle is random, because a worker gets the file by showing it. 0: there are too many.
    uint64_t add(ExportedFile);
    std::expected<ExportedFile, int> find(uint64_t handle);
    void release(uint64_t handle);
    // `test_lock` or `set_lock`.
    files::FileResponse lock(const ExportedFile&, const files::FileRequest&);

private:
    // Each owner's record locks are the OFD locks of an open file of its own.
    struct Locker {
        UniqueFd file;
        uint64_t handle = 0;
        int64_t pid = 0;
    };
    using LockerKey = std::tuple<dev_t, ino_t, int64_t>;

    std::mutex mutex_;
    std::map<uint64_t, ExportedFile> open_;
    std::map<LockerKey, Locker> lockers_;
};

// Another open file with the same access, or else another descriptor of the same one.
UniqueFd open_again(const ExportedFile&);

}  // namespace omx
