// The files that one mount has open on this node, and its locks. All of its connections share them.
#pragma once
#include "remote/files/exports/file_sharing.h"
#include "remote/files/exports/record_locks.h"

namespace omx {

class ClientFiles {
public:
    static constexpr size_t kMaxOpenFiles = 16384;

    // No other client of `sharing` may have that number.
    ClientFiles(FileSharing& sharing, uint64_t number) : sharing_(sharing), number_(number) {}
    ~ClientFiles();
    ClientFiles(const ClientFiles&) = delete;
    ClientFiles& operator=(const ClientFiles&) = delete;

    // Opens the file with these flags, unless it `is_open` with them. The response has the handle, which is random
    // because a worker gets the file by showing it.
    files::FileResponse add(ExportedFile, int flags, bool is_open);
    std::expected<ExportedFile, int> find(uint64_t handle);
    void release(uint64_t handle);
    // `test_lock` or `set_lock`.
    files::FileResponse lock(const ExportedFile&, const files::FileRequest&);
    // The mount's page cache is about to use that handle. Returns 0 or an errno.
    int allow_cache(uint64_t handle);
    // Another open file for a worker, which may use it until the socket `tie` is closed here. Invalid if it may not.
    UniqueFd open_for_worker(uint64_t handle, int tie);

private:
    struct Open {
        ExportedFile file;
        FileSharing::Handle shared;
    };

    FileSharing& sharing_;
    uint64_t number_;
    std::mutex mutex_;
    std::map<uint64_t, Open> open_;
    RecordLocks locks_;
};

}  // namespace omx
