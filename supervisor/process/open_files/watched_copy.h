// A file that guests map read-only or privately, and of which their node has a copy (docs/internals/shared-memory.md).
// It tells whether the file may have changed since.
#pragma once
#include <functional>
#include <memory>
#include <vector>

#include "protocol/wire/frames.h"
#include "supervisor/base/os/file_lease.h"

namespace omx {

// Whether a store through a new mapping may leave the file's times alone, as on tmpfs.
bool may_change_silently(int fd);

// A change in the tick of the last one would leave the modification time as it is. False if that tick does not end.
bool outlast_tick(int fd);

// Whether each later change of this file, which is open read-only on a local file system, can be noticed. It may wait
// for one clock tick.
bool prepare_to_watch(int fd);

class WatchedCopy {
public:
    // A process has been given the copy when it had made so many calls.
    struct Grant {
        HomePid pid;
        uint64_t calls;
    };

    // `kept` keeps the file, and the copy is watched for as long as that lives. `readable` is needed only here.
    WatchedCopy(const FileKey&, std::weak_ptr<UniqueFd> kept, int readable);
    // For private mappings.
    WatchedCopy(const FileKey& key, std::weak_ptr<UniqueFd> kept) : key_(key), kept_(std::move(kept)) {}

    [[nodiscard]] const FileKey& key() const { return key_; }
    [[nodiscard]] bool is_of(uint64_t device, uint64_t inode) const {
        return key_.device == device && key_.inode == inode;
    }
    [[nodiscard]] bool is_in_use() const { return !kept_.expired(); }
    [[nodiscard]] bool is_shared() const { return is_shared_; }
    [[nodiscard]] bool needs_lease() const { return needs_lease_; }

    // It stays stale once it is. A writer that waits for the lease proceeds then.
    bool is_stale();
    void outdate() { is_stale_ = true, lease_.reset(); }

    void note_grant(Grant grant) { unfinished_.push_back(grant); }
    // Whether the node has to be told now that it is stale. It ignores that news for a mapping that does not exist
    // yet, so the news is repeated until each grant `is_finished`.
    bool is_report_due(const std::function<bool(const Grant&)>& is_finished);
    void report_again() { is_reported_ = false; }

private:
    FileKey key_;
    std::weak_ptr<UniqueFd> kept_;
    std::shared_ptr<FileLease> lease_;
    std::vector<Grant> unfinished_;
    bool is_shared_ = false, needs_lease_ = false, is_stale_ = false, is_reported_ = false;
};

}  // namespace omx
