#include "loader/os/container_root.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>

#include <map>

#include "loader/os/mount_kinds.h"
#include "protocol/metadata/container_paths.h"

namespace omx {
namespace {

std::map<std::string_view, const ContainerRoot*>& container_roots() {
    static std::map<std::string_view, const ContainerRoot*> roots;
    return roots;
}

}  // namespace

ContainerRoot::ContainerRoot(std::string prefix, UniqueFd directory, std::set<uint64_t> local_mounts)
    : prefix_(std::move(prefix)), directory_(std::move(directory)), local_mounts_(std::move(local_mounts)) {
    container_roots()[prefix_] = this;
}

ContainerRoot::~ContainerRoot() { container_roots().erase(prefix_); }

const ContainerRoot* ContainerRoot::of(std::string_view path) {
    auto found = container_roots().find(container_root_of(path));
    return found == container_roots().end() ? nullptr : found->second;
}

UniqueFd ContainerRoot::find(std::string_view path) const {
    if (path == prefix_) return UniqueFd(fcntl(fd(), F_DUPFD_CLOEXEC, 0));
    if (container_root_of(path) != prefix_) return {};
    open_how how{.flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_CACHED | RESOLVE_NO_SYMLINKS};
    const std::string relative(path.substr(prefix_.size() + 1));
    return UniqueFd(static_cast<int>(syscall(SYS_openat2, fd(), relative.c_str(), &how, sizeof how)));
}

UniqueFd ContainerRoot::find_local(std::string_view path) const {
    auto found = find(path);
    struct statx facts{};
    return cached_statx(found.get(), "", facts) && local_mounts_.contains(facts.stx_mnt_id) ? std::move(found)
                                                                                            : UniqueFd();
}

}  // namespace omx
