// Lookups in a container's mounts that never wait for a file server. Only the thread that traces may use this.
#pragma once
#include <cstdint>
#include <set>
#include <string>

#include "protocol/base/unique_fd.h"

namespace omx {

// While it lives, MountedPath resolves the paths that begin with its prefix (protocol/metadata/container_paths.h).
class ContainerRoot {
public:
    ContainerRoot(std::string prefix, UniqueFd directory, std::set<uint64_t> local_mounts);
    ~ContainerRoot();
    ContainerRoot(const ContainerRoot&) = delete;
    ContainerRoot& operator=(const ContainerRoot&) = delete;

    // Null if the path has no such prefix, or that root is gone.
    static const ContainerRoot* of(std::string_view path);

    [[nodiscard]] const std::string& prefix() const { return prefix_; }
    [[nodiscard]] int fd() const { return directory_.get(); }
    // An O_PATH descriptor for a directory whose path has the prefix and no links. It fails unless the kernel has all
    // of the way in its cache.
    [[nodiscard]] UniqueFd find(std::string_view path) const;
    // The same, but only on a local mount.
    [[nodiscard]] UniqueFd find_local(std::string_view path) const;

private:
    std::string prefix_;
    UniqueFd directory_;
    std::set<uint64_t> local_mounts_;
};

}  // namespace omx
