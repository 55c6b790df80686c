// A mount's connections to one node's file server. Any thread may make requests, each over a connection of its own.
#pragma once
#include <mutex>

#include "protocol/files/requests.h"
#include "protocol/transport/link.h"
#include "supervisor/cli/mount/mount_lease.h"

namespace omx {

class FileNode {
public:
    explicit FileNode(std::string name);

    [[nodiscard]] const std::string& name() const { return name_; }
    void set_address(const std::string&);
    // The response's data is valid until the thread's next request. The server's user and group appear as ours. A node
    // that is down gives EHOSTDOWN, and one that offers us nothing ENOENT.
    files::FileResponse ask(files::FileRequest);
    MountLease& lease() { return lease_; }
    // Inode numbers of different nodes and disks must differ, since all of the mount is one device.
    [[nodiscard]] uint64_t shown_inode(uint64_t device, uint64_t inode) const;

private:
    struct Connection {
        std::unique_ptr<Link> link;
        uint32_t uid = 0, gid = 0;
    };
    using Connected = Result<std::unique_ptr<Connection>>;
    Connected take_connection();
    Connected connect();
    void keep_connection(std::unique_ptr<Connection>);
    Result<files::FileResponse> attempt(files::FileRequest);
    int note_failure(const std::string& why);

    std::string name_;
    int64_t client_;
    std::mutex mutex_;
    std::string address_, last_said_;
    std::vector<std::unique_ptr<Connection>> idle_;
    std::chrono::steady_clock::time_point failing_until_;
    int failure_ = 0;
    MountLease lease_;  // Last, because its thread uses the rest.
};

}  // namespace omx
