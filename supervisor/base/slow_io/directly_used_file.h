// An open file of `omxsup mount` that a guest may use on the exporting node (docs/reference/mfs.md). The file threads
// hold the copy of its descriptor, and make each call on it that the mount has to answer.
#pragma once
#include <functional>
#include <memory>

#include "loader/procfs/maps.h"

namespace omx {

bool is_export_mount(uint64_t device);

class DirectlyUsedFile : public std::enable_shared_from_this<DirectlyUsedFile> {
public:
    // What the kernel knows without asking the mount.
    struct Facts {
        FileId id{};
        uid_t uid = 0;
        gid_t gid = 0;
        int flags = 0;
        int64_t offset = 0;
    };
    // Null if that descriptor is no regular file of the mount.
    static std::shared_ptr<DirectlyUsedFile> of_descriptor(HomePid, int pidfd, int number);
    static bool is_held_for(HomePid, FileId);

    DirectlyUsedFile(HomePid pid, int their_fd, const Facts& facts) : pid_(pid), fd_(their_fd), facts_(facts) {}
    DirectlyUsedFile(const DirectlyUsedFile&) = delete;
    DirectlyUsedFile& operator=(const DirectlyUsedFile&) = delete;
    ~DirectlyUsedFile();

    [[nodiscard]] const Facts& facts() const { return facts_; }
    int64_t seek(int64_t distance) const;
    // The guest has moved so many bytes itself. The mount hears of them at report_traffic or at the close.
    void count(int64_t bytes);
    void report_traffic();
    // `done` runs in the loop after the close, which follows the last owner's end.
    void when_closed(std::function<void()> done) { done_ = std::move(done); }

private:
    HomePid pid_;
    int fd_;
    Facts facts_;
    int64_t unreported_bytes_ = 0;
    bool was_used_directly_ = false;
    std::function<void()> done_;
};

}  // namespace omx
