// Tells whether a file is served, without asking its server (docs/internals/file-servers.md). A served file lies on
// FUSE, on a network file system, or on one that is not known to be local. Only the thread that traces may use this.
#pragma once
#include <sys/stat.h>
#include <atomic>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "protocol/base/file_systems.h"
#include "protocol/base/types.h"

namespace omx {

struct MountKind {
    bool is_served = true;
    bool is_read_only = false;  // No mount of this machine can write to it.
    bool may_be_fuse = false;   // It is, or it is an overlay that hides its layers.
    bool is_export = false;     // `omxsup mount` serves it.
    dev_t device = 0;
    FileSystem system;
};

// The mounts of one namespace.
class MountKinds {
public:
    // An overlay hides its layers. In another namespace they may be any files, and in ours any that were mounted
    // before it.
    MountKinds(std::string_view mountinfo, bool is_our_namespace);

    [[nodiscard]] std::optional<MountKind> by_id(uint64_t) const;
    [[nodiscard]] std::optional<MountKind> by_device(dev_t) const;
    // Whether one of its mounts that may be FUSE is on a device that `others` lacks.
    [[nodiscard]] bool has_fuse_beyond(const MountKinds& others) const;
    // A place for the automounter does not count.
    [[nodiscard]] bool has_servers() const { return has_servers_; }

private:
    std::vector<std::pair<uint64_t, MountKind>> rows_;
    bool has_servers_ = false;
};

// The mounts as one thread sees them. Its own table is read at most once, and only for a mount that ours lacks.
class MountView {
public:
    // Without a thread, a mount that ours lacks counts as served.
    explicit MountView(HomeTid thread = {}) : thread_(thread) {}

    // `device` is as in /proc/PID/maps.
    MountKind of_device(dev_t device);
    MountKind of_descriptor(int fd);
    // By a result of cached_statx.
    MountKind of_file(const struct statx&);
    // False if neither its program nor any path that it can name is served.
    bool may_reach_servers();

private:
    const MountKinds& foreign();

    HomeTid thread_;
    std::optional<MountKinds> foreign_;
};

// Whether a file lies on a mount of our own namespace, by a result of cached_statx.
bool is_on_our_mount(const struct statx&);

// Whether this process has ever met a served mount or another mount namespace.
bool has_seen_file_servers();

// Whether the job may have a FUSE server of its own, because such a mount has appeared since its start, here or in
// another namespace. A process that waits for that server may hold the lock of a pipe or of a local file meanwhile.
bool job_may_have_file_server();
void note_file_server_in_job();
// From now on all supervisors of the job learn that from each other, through this flag. Null ends that.
void share_file_server_flag(std::atomic<bool>*);

// These give the attributes that the kernel has now, and never ask a server for them. A path may lead only through
// local directories and the links of /proc. An empty one means `directory` itself.
bool cached_statx(int directory, const char* path, struct statx&);
bool cached_stat(int fd, struct stat&);
bool cached_stat(const std::string& path, struct stat&);

}  // namespace omx
