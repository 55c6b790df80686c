// The mount's FUSE operations. Nothing is cached, so that every machine sees the one copy on the exporting node.
#pragma once
#define FUSE_USE_VERSION 312
#include <fuse3/fuse_lowlevel.h>

#include "supervisor/cli/mount/inode_table.h"
#include "supervisor/cli/mount/mounted_nodes.h"
#include "supervisor/cli/mount/retried_calls.h"

namespace omx {

struct Mount {
    MountedNodes nodes;
    InodeTable inodes;
    RetriedCalls retries;
};

// One request of the kernel about one file.
class MountCall {
public:
    MountCall(fuse_req_t, fuse_ino_t, const fuse_file_info* = nullptr);

    // By its handle, if the kernel has named one. Else by its path, or by any handle once that path has gone.
    files::FileResponse ask(files::FileRequest) const;
    // True if it has replied with the response's error.
    bool has_failed(const files::FileResponse& response) const {
        return response.error && (reply_error(response.error), true);
    }
    void reply_error(int error) const { fuse_reply_err(request, error); }
    [[nodiscard]] struct stat shown(const files::FileResponse&) const;
    // Counts a lookup of this entry of the directory.
    [[nodiscard]] fuse_entry_param entry(std::string_view name, const files::FileResponse&, bool is_new) const;
    [[nodiscard]] HomeTid caller() const { return HomeTid(fuse_req_ctx(request)->pid); }

    fuse_req_t request;
    Mount& mount;
    fuse_ino_t id;
    MountedFile file;
    std::shared_ptr<MountedHandle> handle;

private:
    mutable RetriedCalls::Held held_;
};

void add_name_operations(fuse_lowlevel_ops&);
void add_file_operations(fuse_lowlevel_ops&);

}  // namespace omx
